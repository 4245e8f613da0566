"""Entry point for `python -m actors.cli`."""

from __future__ import annotations

import sys

from actors.cli import main

sys.exit(main())
