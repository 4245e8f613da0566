"""Invalid uses of `leases`. Both type checkers must report exactly the marked lines."""

from leases import NO_LEASE, Compare, CoordinationStore, Get, Leases, MemberInfo, Put, open_leases


async def holding(leases: Leases) -> None:
    async with leases.grant(30):  # BAD: it must be awaited first
        pass
    lease = await leases.grant("30")  # BAD
    await leases.store.put("k", b"v", lease=lease)  # BAD: a handle, not its id
    with lease:  # BAD: an async block
        pass
    if lease.reason == "over":  # BAD: no such reason
        lease.release()
    await lease.release()  # BAD: it is not async


async def calls(store: CoordinationStore) -> None:
    await store.put("k", b"v")  # BAD: the lease must be named
    await store.put("k", "v", lease=NO_LEASE)  # BAD
    await store.transact([Get("k")], [])  # BAD: no compare
    await store.commit([Compare.absent("k")], [Put("k", b"v")])  # BAD
    Compare("k", "size", "=", 1)  # BAD
    value: bytes = (await store.get("k")).value  # BAD: it may not be there
    async with store.watch("k"):  # BAD: after which revision
        pass
    print(value)


async def claims(leases: Leases) -> None:
    async with leases.claim("job") as held:
        await leases.store.commit([held], [])  # BAD: held.compare()
        await held.publish("text")  # BAD
    async with leases.election("office").campaign() as leadership:  # BAD: with which value
        leadership.release(1)  # BAD


async def people(leases: Leases) -> None:
    async with leases.join("one"):  # BAD
        pass
    MemberInfo("one", "h:1", metadata={"cpu": 1})  # BAD
    async with leases.members() as members:
        members["one"] = None  # BAD: read-only
    text: str = await leases.ids("orders").next()  # BAD
    print(text)


async def main() -> None:
    async with open_leases():  # BAD
        pass
