"""The app and its schedule. Without a URL, it uses Django's database."""

from actors.app import App

from .models import Order

app = App("shop")


@app.cron("* * * * *")
def report() -> None:
    print(Order.objects.filter(is_shipped=True).count(), "orders shipped", flush=True)
