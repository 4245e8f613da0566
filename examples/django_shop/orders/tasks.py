"""A task, written against Django's own API."""

from django.tasks import task

from .models import Order


@task
def ship(order_id: int) -> None:
    order = Order.objects.get(pk=order_id)
    order.is_shipped = True
    order.save()
