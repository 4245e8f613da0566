"""The shop's table."""

from django.db import models


class Order(models.Model):
    item: models.TextField[str, str] = models.TextField()
    is_shipped: models.BooleanField[bool, bool] = models.BooleanField(default=False)
