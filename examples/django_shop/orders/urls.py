"""The view that places an order."""

from django.db import connection, transaction
from django.http import HttpRequest, JsonResponse
from django.urls import path
from django.views.decorators.http import require_POST

from .models import Order
from .tasks import ship

IN_STOCK = ("tea", "coffee")


@require_POST
@transaction.atomic
def place(request: HttpRequest, item: str) -> JsonResponse:
    order = Order.objects.create(item=item)
    if connection.vendor == "postgresql":
        ship.enqueue(order.pk)
    else:  # On SQLite the task is in another file, so a rollback would not remove it.
        transaction.on_commit(lambda: ship.enqueue(order.pk))
    if item not in IN_STOCK:
        transaction.set_rollback(True)  # This takes the task back too.
        return JsonResponse({"error": "out of stock"}, status=409)
    return JsonResponse({"order": order.pk})


urlpatterns = [path("orders/<item>", place)]
