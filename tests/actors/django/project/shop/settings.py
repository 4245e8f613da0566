"""`SHOP_SETTINGS` has further settings as JSON, including `DATABASES`."""

import json
import os

SECRET_KEY = "test"
INSTALLED_APPS = ["django.contrib.contenttypes", "shop", "actors.django"]
TASKS = {
    "default": {
        "BACKEND": "actors.django.TaskBackend",
        "QUEUES": ["default", "retried"],
        "OPTIONS": {"app": "shop.jobs.app", "queues": {"retried": {"retries": 12}}},
    }
}
globals().update(json.loads(os.environ["SHOP_SETTINGS"]))
