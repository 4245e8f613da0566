"""An app whose workflows get stuck in each way, for the tests of `tenure entities` and the Entities tab."""

from dataclasses import dataclass

import trio

from actors import Backoff, Request, handles
from actors.aio import AdminApp
from actors.app import App, JobEnded
from actors.entities import Entity, EntitySettings


@dataclass
class Place(Request[list[str]]):
    """Enqueues the jobs with these names."""

    jobs: list[str]


@dataclass
class Arm(Request[None]):
    """Sets a repeating reminder that is due now and one for tomorrow, and sends the entity three notes."""


@dataclass
class Note:
    text: str


class Orders:
    """Every `Note` fails until `is_fixed`. `charge` fails permanently, `pack` retries, and `ship` is not served."""

    def __init__(self, url: str, admin: AdminApp | None = None, max_attempts: int = 20) -> None:
        settings = EntitySettings(max_attempts=max_attempts, timeout=100)
        self.app = app = App("shop", url, jobs=["charge", "pack"], admin=admin, entity_settings=settings)
        self.is_fixed = False
        self.problem = "no stock"
        self.notes: list[str] = []
        orders = self

        @app.job(retries=0)
        async def charge() -> None:
            raise ValueError("card declined")

        @app.job(retries=5, backoff=Backoff(3000, max=3600))
        async def pack() -> None:
            raise OSError("no boxes")

        @app.job
        async def ship() -> None: ...

        @app.entity
        class Order(Entity[Place | Arm | Note | JobEnded, list[str]]):
            @handles(Place)
            def place(self, msg: Place) -> list[str]:
                self.state.append("placed")
                return [self.enqueue({"charge": charge, "pack": pack, "ship": ship}[name]) for name in msg.jobs]

            @handles(Arm)
            def arm(self, msg: Arm) -> None:
                self.remind("tick", Note("tick"), after=0, every=7200)
                self.remind("expire", Note("expire"), after=86400)
                for text in "abc":
                    self.tell(Order, self.key, Note(text))

            @handles(Note)
            def note(self, msg: Note) -> None:
                if not orders.is_fixed:
                    raise LookupError(f"<img src=x> {orders.problem} for {msg.text}")
                orders.notes.append(msg.text)

            @handles(JobEnded)
            def ended(self, msg: JobEnded) -> None:
                self.state.append(msg.state)

        self.Order, self.charge, self.pack, self.ship = Order, charge, pack, ship

    async def place(self, key: str) -> list[str]:
        """Return the ids of a waiting, a retrying and a failed job of one order, once they are in those states."""
        ids = await self.app.ref(self.Order, key).ask(Place(["ship", "pack", "charge"]))
        for job, id, state in (self.pack, ids[1], "retrying"), (self.charge, ids[2], "failed"):
            while (await job.get(id)).state != state:  # noqa: ASYNC110
                await trio.sleep(0.02)
        return ids

    async def arm(self, key: str) -> None:
        await self.app.ref(self.Order, key).ask(Arm())
