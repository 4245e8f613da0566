"""Entry point for `python -m actors.cli`."""

import sys

from _tenure.script import main

sys.exit(main())
