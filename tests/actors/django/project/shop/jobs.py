import time

from asgiref.sync import sync_to_async
from django.contrib.contenttypes.models import ContentType
from django.db import connection, transaction

from actors.app import App

app = App("shop")


@app.job(retries=0, keep_result=600)
def query(leak: bool = False) -> int:
    assert not connection.in_atomic_block
    if leak:
        transaction.atomic().__enter__()
    return ContentType.objects.filter(app_label="test").count()


@app.job(retries=0, keep_result=600, loop="asyncio")
async def query_async() -> int:
    return await ContentType.objects.filter(app_label="test").acount()


@app.job(retries=0, timeout=0.1, loop="asyncio")
async def hang() -> None:
    await sync_to_async(time.sleep)(1000)
