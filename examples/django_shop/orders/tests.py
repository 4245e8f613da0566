"""Run with `python manage.py test`. No worker is needed."""

from django.test import TestCase

from .jobs import app
from .models import Order


class OrderTests(TestCase):
    def test_an_order_is_shipped(self) -> None:
        with app.testing() as jobs:
            with self.captureOnCommitCallbacks(execute=True):
                self.client.post("/orders/tea")
            assert not Order.objects.get().is_shipped
            jobs.run()
        assert Order.objects.get().is_shipped
