# Builds the same site as `make docs`. This configuration has not run on Read the Docs.
version: 2

build:
  os: ubuntu-24.04
  tools:
    python: "3.15"
  jobs:
    pre_build:
      - python -m tools.metrics_docs
      - python -m tools.api_index

python:
  install:
    - method: pip
      path: .
      # The reference imports every public module, so it needs the optional dependencies too.
      extra_requirements: [docs, cli, cron, django, etcd, logs, metrics, otel, postgres, pydantic, redis, testing]

sphinx:
  configuration: docs/conf.py
  fail_on_warning: true
