"""`SortedQueue` against a sorted list."""

from bisect import insort
from random import Random

import pytest

from actors.tubes._job_store._tube import MAX_CHUNK, SortedQueue


@pytest.mark.parametrize("priorities", [1, 3, 2**32])
@pytest.mark.parametrize("pop_share", [0, 0.5, 1])
def test_matches_a_sorted_list_while_growing_and_shrinking(priorities, pop_share):
    random, queue, expected = Random(1), SortedQueue(), []
    number = 0
    for target in (4 * MAX_CHUNK, 3, 2 * MAX_CHUNK, 0, 5):
        while len(expected) != target:
            if not expected or random.random() < (0.8 if len(expected) < target else 0.2):
                number += 1
                entry = random.randrange(priorities) << 64 | number
                queue.add(entry)
                insort(expected, entry)
            elif random.random() < pop_share:
                assert queue.pop() == expected.pop(0)
            else:
                queue.remove(expected.pop(random.randrange(len(expected))))
            assert (queue.size, queue.head[:1]) == (len(expected), expected[:1])
            assert len(queue.head) <= MAX_CHUNK
        assert list(queue) == expected
