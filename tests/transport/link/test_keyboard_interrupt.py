"""Ctrl-C under plain `trio.run`, just as `post_wait` begins to wait for capacity."""

from __future__ import annotations

import pytest
import trio
from trio.testing import MockClock

from tests._interrupts import interrupt_before_next_wait
from transport.link import LinkSettings
from transport.link._outbox import Lane

from ._link_pair import linked


def test_ctrl_c_in_a_blocked_post_raises_only_keyboard_interrupt_and_sends_nothing():
    async def main():
        async with linked(LinkSettings(bulk_queue=1000)) as (dialer, acceptor):
            dialer.link.post(bytes(1000), Lane.BULK)
            interrupt_before_next_wait()
            with pytest.raises(KeyboardInterrupt):
                await dialer.link.post_wait(bytes(1000), Lane.BULK)
            await trio.sleep(5)  # A leftover wakeup would end this early.
            assert len(acceptor.bulk) == 1

    trio.run(main, clock=MockClock(autojump_threshold=0))
