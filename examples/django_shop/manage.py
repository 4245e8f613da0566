"""Run Django's commands for this project."""

import os
import sys
from importlib.util import find_spec

if __name__ == "__main__":
    if find_spec("django") is None:
        sys.exit("This example needs Django. In this folder, run: pip install '../..[django,cron]'")
    if "PGDATABASE" in os.environ and find_spec("psycopg") is None:
        sys.exit("PGDATABASE is set, so this example needs psycopg. In this folder, run: pip install '../..[postgres]'")

    from django.core.management import execute_from_command_line

    os.environ.setdefault("DJANGO_SETTINGS_MODULE", "orders.settings")
    execute_from_command_line()
