"""Entry point for `python -m actors.cli`."""

from __future__ import annotations

import sys

from _tenure.script import main

sys.exit(main())
