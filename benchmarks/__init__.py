"""Tenure's benchmarks.

Each subpackage is a command, such as `python -m benchmarks.actors`. They share the harness in `_common`. Other
libraries run from the scripts in `_peers`, in separate virtual environments. `README.md` describes the method.
"""
