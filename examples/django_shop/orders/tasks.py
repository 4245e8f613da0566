"""A task, written against Django's own API."""

from __future__ import annotations

from typing import TYPE_CHECKING

import django

from .models import Order

if TYPE_CHECKING or django.VERSION < (6,):
    from django_tasks import task
else:
    from django.tasks import task


@task
def ship(order_id: int) -> None:
    order = Order.objects.get(pk=order_id)
    order.is_shipped = True
    order.save()
