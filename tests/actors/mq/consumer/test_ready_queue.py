"""A message that waits for isolation holds back its producer's later ones."""

from types import SimpleNamespace

from actors.mq._consumer._ready_queue import ReadyQueue


def test_a_hold_applies_to_a_producer_whose_prefetched_messages_were_just_returned():
    progress, queue = SimpleNamespace(queues={}, rank=0, weight=1), ReadyQueue()
    first, second = (SimpleNamespace(progress=progress, priority=0, number=number) for number in (0, 1))
    queue.put_back(second)
    queue.hold(first)
    assert queue.take() is None
    queue.put_back(first)
    queue.resume(first)
    assert [queue.take(), queue.take(), queue.take()] == [first, second, None]
