# Each target sets up what it needs inside the checkout: Python packages in .venv, servers in .servers.

# Candidate interpreters; the first that is new enough and has venv is used. Override with `make PYTHON=PATH ...`.
PYTHON ?= python3 python3.15
# Extra arguments of the program that the target runs: `make test ARGS=tests/leases`.
ARGS ?=
# The sample of `make test-sample`. Consecutive commits get consecutive samples.
SEED ?= $(shell git rev-list --count --first-parent HEAD)
# A commit. If it is set, flake8-async skips the files that have not changed since then.
SINCE ?=
# What `make bench` runs, and the folder for its results.
BENCHMARKS := everyday actors methods savina lifecycle leases channels jobs rate_limits postgres tubes connections links processes entities simulation start metrics page
RESULTS := build/bench/$(shell date +%Y%m%d-%H%M%S)

# Many tests wait for real servers, so there are more workers than cores; `make test WORKERS=` runs serially. A timeout
# kills the whole worker, because interrupting one test would leave Trio in an inconsistent state. The timeout exceeds the
# 300 s that Hypothesis may spend shrinking a failure.
WORKERS ?= -n 4 --dist worksteal --timeout-method=thread

# Tests start hundreds of programs, and each would compile all that it imports.
unexport PYTHONDONTWRITEBYTECODE

export PATH := $(PATH):$(CURDIR)/.servers/bin

VENV := .venv
BIN := $(VENV)/bin
IS_SUPPORTED := 'import sys; sys.exit(sys.version_info < (3, 15))'
TIMEOUT := --timeout=400
PYTEST := $(BIN)/python -m pytest $(TIMEOUT)
# The latest test run records its results here for `make rerun`.
TEST_RESULTS := build/test-results.jsonl
# The cases of the latest `make test` that do the same in a full run. `make test-sample SKIP_REPEATS=1` leaves out
# those, and the tests of `make check`.
UNSCALED := build/unscaled-tests.txt
# The tests of the actor model, `lifecycle` and `actors.net`. Those of stored calls need PostgreSQL.
CORE := tests/lifecycle $(addprefix tests/actors/,model net program)
CORE += --ignore=tests/actors/model/methods/test_entities.py
SCENARIOS := tests/acceptance/test_scenarios.py
# Disabled rules: 9xx requires a checkpoint in every function, but the docstrings say which functions have one. 124 forbids
# an async function without an await, which a handler may be. 114 needs a list of the functions that take a task_status.
# 300 applies to asyncio, and Ruff already checks 100.
FLAKE8 := $(BIN)/flake8 --isolated --select=ASYNC --disable=ASYNC9,ASYNC100,ASYNC114,ASYNC124,ASYNC300,ASYNC401
# Without a file, flake8 would read the whole checkout.
lint = $(if $(1),$(FLAKE8) $(1))
PIP := $(BIN)/python -m pip --disable-pip-version-check --no-cache-dir -qq
# flake8-async takes minutes for all sources, so it reads only the files that have changed since its last run. It leaves
# the tests, which are most of the lines, to Ruff.
SOURCES := lifecycle leases transport actors _tenure examples benchmarks
# pip compiles on one core only. Some packages ship files that do not compile, which pip ignores too.
COMPILE := { $(BIN)/python -W ignore -m compileall -qq -j 0 $(VENV)/lib $(SOURCES) || true; }
ASYNCHRONOUS := $(shell grep -rlwsE --include='*.py' 'async|await|trio|BaseException' $(SOURCES))

.PHONY: help demo servers test-core test test-system test-sample test-all rerun coverage check check-fast check-slow lint-changed sql bench soak docs clean
.NOTPARALLEL:

help:
	@echo "make demo         run the demonstration"
	@echo "make test-core    run the tests of the actor model, lifecycle and actors.net, which need no server"
	@echo "make test         run the tests, with real etcd, Redis, PostgreSQL and beanstalkd"
	@echo "make test-system  run the acceptance, browser, network namespace and long real-time tests"
	@echo "make test-sample  run the scenarios, the compatibility tests, those that the mutation table names, and a twentieth of the rest"
	@echo "make test-all     run every test, with all parameter sets and more seeds, examples and sweep points"
	@echo "make rerun        rerun the failures of the latest run alone, and label them repeatable or intermittent"
	@echo "make coverage     measure the branch coverage of make test, with all parameter sets"
	@echo "make check        run make check-fast, then flake8-async, the type checkers and the conformance check"
	@echo "make check-fast   run Ruff, the import rules and the consistency checks"
	@echo "make sql          rewrite the rendered PostgreSQL scripts in sql/"
	@echo "make bench        run the benchmarks"
	@echo "make soak         run the long fault-injection, failover and scale tests"
	@echo "make docs         build the documentation in build/docs"
	@echo "make clean        remove the environments, servers, caches and builds"

demo: $(VENV)/.core
	@$(BIN)/tenure demo --full $(ARGS)

servers:
	@.ci/servers || echo "Tests that need a missing server will be skipped." >&2

test-core: SELECT := -m "not system" --parameter-sets=4 $(CORE)
test: SELECT := -m "not system and not consistency" --parameter-sets=4 --record-unscaled=$(UNSCALED)
coverage: SELECT := -m "not system and not consistency" --cov --cov-report=term --cov-report=html
test-system: SELECT := -m system
test-sample: SELECT = --sample=$(SEED) $(if $(SKIP_REPEATS),--skip-unscaled=$(UNSCALED) -m "not consistency")
test-core test test-system test-sample test-all coverage: PYTEST += -p tools.rerun --record-results=$(TEST_RESULTS)
test-sample test-all rerun: export TENURE_TEST_FULL := 1
test-core test test-system test-sample test-all rerun coverage: export XDG_CACHE_HOME := $(CURDIR)/build/cache
test test-system test-sample test-all rerun coverage: export npm_config_cache := $(CURDIR)/build/cache/npm
test coverage: $(VENV)/.test servers
test-core: $(VENV)/.test
test-core test coverage:
	@rm -f $(TEST_RESULTS) $(UNSCALED)
	$(PYTEST) $(SELECT) $(WORKERS) $(ARGS)

# The acceptance scenarios start about a hundred processes and check delays, so they do not run beside other tests.
test-system test-sample test-all: $(VENV)/.test servers
	@rm -f $(TEST_RESULTS)
ifeq ($(ARGS),)
	status=0; $(PYTEST) $(SCENARIOS) || status=$$?; \
	$(PYTEST) $(SELECT) $(WORKERS) --ignore=$(SCENARIOS) && exit $$status
else
	$(PYTEST) $(SELECT) $(WORKERS) $(ARGS)
endif

rerun: $(VENV)/.test
	$(BIN)/python -m tools.rerun $(TEST_RESULTS) $(TIMEOUT) $(ARGS)

check: check-fast check-slow

check-fast: $(VENV)/.dev
	$(BIN)/ruff check .
	$(BIN)/ruff format --check .
	$(BIN)/lint-imports
	$(BIN)/python -m tools.postgres_scripts --check
	$(PYTEST) -q -m consistency tests/project

# Each checker uses one core, so the slowest runs beside the others.
check-slow: $(VENV)/.dev $(if $(SINCE),lint-changed,$(VENV)/.linted)
	$(BIN)/basedpyright --pythonpath $(BIN)/python & pyright=$$!; \
	$(BIN)/mypy && $(BIN)/python -m tools.conformance; status=$$?; wait $$pyright && exit $$status

# This leaves no stamp, so a later `make check` reads the other files. If Git lacks the commit, no file is skipped.
lint-changed: UNCHANGED = $(filter-out $(shell git diff --name-only $(SINCE)),$(shell git ls-tree -r --name-only $(SINCE)))
lint-changed: $(VENV)/.dev
	$(call lint,$(filter-out $(UNCHANGED),$(ASYNCHRONOUS)))

sql: $(VENV)/.test
	$(BIN)/python -m tools.postgres_scripts

bench: $(VENV)/.test servers
	@mkdir -p $(RESULTS)
	for name in $(BENCHMARKS); do $(BIN)/python -m benchmarks.$$name --json $(RESULTS)/$$name.json $(ARGS) || exit; done
	@echo "The results are in $(RESULTS)"

soak: $(VENV)/.test servers
	$(BIN)/python -m tests.soak $(ARGS)
	$(BIN)/python -m tests.soak --channels $(ARGS)
	$(BIN)/python -m tests.actors.mq.model --count 200
	$(BIN)/python -m tests.actors.mq.model --workers --count 200
	$(BIN)/python -m tests.actors.mq.model --postgres --count 50
	$(BIN)/python -m tests.actors.app.model --count 1000
	$(BIN)/python -m tests.actors.app.model --entities --count 300
	TENURE_TEST_FULL=1 TENURE_TEST_JOB_SEEDS=100 $(BIN)/python -m pytest -q tests/actors/jobs/table/test_model.py
	TENURE_TEST_SOAK=1 $(PYTEST) -q $(WORKERS) $$(grep -rl --include='test_*.py' 'soak=' tests)
	$(BIN)/python -m tests.actors.testing.simulation --seeds 2000
	$(BIN)/python -m tests.soak --full-size
	$(BIN)/python -m tests.soak --tubes $(ARGS)
	$(BIN)/python -m tools.mutations
	$(BIN)/python -m tests.acceptance $(ARGS)

docs: $(VENV)/.test
	$(BIN)/python -m tools.metrics_docs
	$(BIN)/python -m tools.api_index
	$(BIN)/sphinx-build -q -j 2 -W --keep-going -d build/doctrees docs build/docs $(ARGS)
	@echo "open build/docs/index.html"

clean:
	rm -rf $(VENV) .servers .bench build dist *.egg-info .hypothesis .mypy_cache .pytest_cache .ruff_cache .import_linter_cache
	find . -name __pycache__ -type d -prune -exec rm -rf {} +

# Stamp files record what .venv contains. They are rebuilt when pyproject.toml changes.

# An environment that you have created yourself keeps its interpreter and its packages.
$(VENV)/.made:
	@if $(BIN)/python -c '' 2>/dev/null; then \
	    $(BIN)/python -c $(IS_SUPPORTED) && { $(PIP) --version || $(BIN)/python -m ensurepip; } >/dev/null && touch $@ && exit; \
	    echo "Tenure needs Python 3.15 or newer, with pip, in $(VENV). Move that environment away, and make creates a new one." >&2; exit 1; \
	fi; \
	missing="Python 3.15 or newer"; \
	for python in $(PYTHON); do \
	    $$python -c $(IS_SUPPORTED) 2>/dev/null || continue; \
	    missing="the modules venv and ensurepip (for $$python)"; \
	    $$python -c 'import ensurepip, venv' 2>/dev/null || continue; \
	    $$python -m venv --clear $(VENV) && touch $@; exit; \
	done; \
	echo "Tenure needs $$missing. Install what is missing, or name another interpreter with make PYTHON=PATH." >&2; exit 1

$(VENV)/.core: $(VENV)/.made pyproject.toml
	@echo "Installing Tenure into $(VENV)"
	@$(PIP) install -e . && touch $@

$(VENV)/.test: $(VENV)/.made pyproject.toml
	@echo "Installing Tenure and what its tests need into $(VENV)"
	@$(PIP) install --no-compile -e '.[test]' && $(COMPILE) && touch $(VENV)/.core $@

$(VENV)/.dev: $(VENV)/.made pyproject.toml
	@echo "Installing Tenure, what its tests need and the checkers into $(VENV)"
	@$(PIP) install --no-compile -e '.[dev,test]' && $(COMPILE) && touch $(VENV)/.core $(VENV)/.test $@

$(VENV)/.linted: $(VENV)/.dev $(ASYNCHRONOUS)
	$(call lint,$(filter %.py,$(if $(filter $<,$?),$^,$?)))
	@touch $@
