"""The server of `listen(one_way=True)`, which stops only after the input of its clients.

Design: The server delays its own end, so nothing asks its connections to stop meanwhile, and the shutdown needs no rule
for them. It ends each client's output first, which tells a steady sender to close and to connect elsewhere.

Rejected: Reading for half of the shutdown timeout. The actors in `needs=` may stop waiting then, so the last requests
and the hooks of the connections would not reach them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING, Final, Never, final

import trio

from lifecycle import scope_until

from ._closing import MAX_SILENCE
from ._server_actor import ServerActor

if TYPE_CHECKING:
    from actors._core._inbox import Inbox

    from ._capacity import Slot

INPUT_SHARE: Final = 1 / 3
"""The part of the shutdown timeout in which input is still handled."""

CHECK_INTERVAL: Final = 1 / 16
"""Seconds between the checks of whether the clients have finished."""


@final
class OneWayServerActor(ServerActor):
    """When it is drained, it handles the input of every client that has connected, accepted or not."""

    _is_listening = True
    _is_reading = True

    async def __call__(self, inbox: Inbox[Never], /) -> None:
        try:
            await super().__call__(inbox)
            self._accepting.cancel()
            await self._finish_input()
        finally:
            self._is_reading = False
            self._cancel_admissions()

    def may_stay_open_(self) -> bool:
        return False

    @property
    def _starts_actors(self) -> bool:
        return self._is_reading and self.context.cell_.ending in (None, "drain")

    def _on_listeners_closed(self) -> None:
        self._is_listening = False
        for admission, stream in self._admissions.items():
            if self._has_handshake(stream):  # A TLS client can send input before the server has finished that.
                admission.deadline = trio.current_time() + MAX_SILENCE

    async def _acquire_slot(self) -> Slot | None:
        # The whole backlog of the listeners arrives at once, and every connection is closing.
        return await (self._capacity.acquire() if self.is_stopping else super()._acquire_slot())

    async def _finish_input(self) -> None:
        cell, deadline = self.context.cell_, self.context.system.deadline
        began = min(deadline.frozen_at_, trio.current_time())
        drain_deadline = began + cell.system.within_  # for a drain of only this server

        def cutoff() -> float:
            end = deadline.work if deadline.frozen_at_ <= began else min(deadline.work, drain_deadline)
            return began + (end - began) * INPUT_SHARE

        with scope_until(deadline, cutoff):
            while cell.ending == "drain" and self._may_get_input():
                await trio.sleep(CHECK_INTERVAL)
                if (since := trio.current_time() - MAX_SILENCE) >= began:
                    self._end_silent_clients(since)
            return
        self._end_silent_clients(began)  # A short timeout may not have left them a whole second.
        for client in self.clients.values():
            if client.is_active:
                self._log.input_cut_off(client.peer)
                client.end_input()

    def _may_get_input(self) -> bool:
        return self._is_listening or bool(self._admissions) or any(each.is_active for each in self.clients.values())

    def _end_silent_clients(self, since: float) -> None:
        for client in self.clients.values():
            if client.is_active and client.is_silent_since(since):
                client.end_input()
