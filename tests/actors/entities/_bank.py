"""A bank of entities, its clients, and the checks of their history. The acceptance suite reuses the checks."""

import random
from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Callable, Iterator
from itertools import accumulate

import attrs
import trio

from actors import ActorCrashed, ActorStopped, MailboxFull, Request, handles
from actors.entities import Entities, Entity
from actors.node import DeliveryUnknown, NotDelivered

OPENING_BALANCE = 1000
INJECTED = "injected handler failure"
MODES = ("direct", "direct", "slow", "nested", "scheduled", "failing_debit", "failing_credit")
UNORDERED_MODES = ("scheduled", "failing_credit")


@attrs.frozen
class Position:
    """The length of an account's list of debits, and the ID of the last one."""

    count: int
    last: str


@attrs.frozen
class Transfer(Request[Position]):
    id: str
    to: str
    amount: int
    mode: str


@attrs.frozen
class AsyncTransfer(Transfer):
    """A transfer whose handler waits. The others can run inline."""


@attrs.frozen
class Release:
    transfer: Transfer


@attrs.frozen
class Credit:
    transfer: Transfer


@attrs.frozen
class Read(Request[Position]):
    pass


@attrs.define
class AccountState:
    balance: int = OPENING_BALANCE
    debits: list[tuple[str, str, str]] = attrs.Factory(list)
    """The ID, recipient and mode of each outgoing transfer."""
    credits: list[str] = attrs.Factory(list)

    def position(self, count):
        return Position(count, self.debits[count - 1][0] if 0 < count <= len(self.debits) else "")


@attrs.frozen
class Statement(Request[AccountState]):
    pass


class Account(Entity[Transfer | AsyncTransfer | Release | Credit | Read | Statement, AccountState]):
    """No handler is idempotent, and each fails only after making its changes. Overdrafts are allowed."""

    def __init__(self, failed_credits):
        self.failed_credits = failed_credits

    @handles(Transfer)
    def transfer(self, msg):
        self.state.balance -= msg.amount
        self.state.debits.append((msg.id, msg.to, msg.mode))
        if msg.mode == "scheduled":  # Whichever reminder fires first cancels the other, which is already due.
            self.remind(f"{msg.id} once", Release(msg), after=2)
            self.remind(f"{msg.id} repeating", Release(msg), every=2)
        else:
            self.tell(Account, msg.to, Credit(msg))
        if msg.mode == "failing_debit" and random.random() < 0.5:
            raise RuntimeError(INJECTED)
        return self.read(Read())

    @handles(AsyncTransfer)
    async def async_transfer(self, msg):
        position = self.transfer(Transfer(*attrs.astuple(msg)))
        if msg.mode == "slow":
            await trio.sleep(0.3)
        else:
            await self.entities.ref(Account, f"auditor of {self.key}").ask(Read(), timeout=3600)
        return position

    @handles(Release)
    def release(self, msg):
        self.cancel_reminder(f"{msg.transfer.id} once")
        self.cancel_reminder(f"{msg.transfer.id} repeating")
        self.tell(Account, msg.transfer.to, Credit(msg.transfer))

    @handles(Credit)
    def credit(self, msg):
        transfer = msg.transfer
        self.state.balance += transfer.amount
        self.state.credits.append(transfer.id)
        if transfer.mode == "failing_credit" and transfer.id not in self.failed_credits:
            self.failed_credits.add(transfer.id)
            raise RuntimeError(INJECTED)

    @handles(Read)
    def read(self, msg):
        return self.state.position(len(self.state.debits))

    @handles(Statement)
    def statement(self, msg):
        return self.state


@attrs.frozen
class Attempt:
    """One call of `ask`, as its caller saw it."""

    account: str
    transfer: str | None
    """The transfer's ID, or None for a read."""
    started: float
    ended: float
    outcome: str
    """One of "acknowledged", "not applied" and "unknown"."""
    reply: Position | None = None
    error: str = ""


@attrs.define
class Client:
    """Makes random requests and passes each `Attempt` to `record`. `clock` must be the same for all clients."""

    entities: Entities
    accounts: list[str]
    ids: Iterator[str]
    record: Callable[[Attempt], object]
    clock: Callable[[], float]
    timeouts: tuple[float, ...]

    async def request(self):
        account = random.choice(self.accounts)
        if random.random() < 0.3:
            await self.attempt(account, Read())
            return
        mode = random.choice(MODES)
        cls = AsyncTransfer if mode in ("slow", "nested") else Transfer
        transfer = cls(next(self.ids), random.choice(self.accounts), random.randint(1, 99), mode)
        request_id = random.choice((transfer.id, None))
        outcome = await self.attempt(account, transfer, request_id)
        if request_id and (outcome == "unknown" or (outcome == "acknowledged" and random.random() < 0.3)):
            await self.attempt(account, transfer, request_id)

    async def attempt(self, account, message, request_id=None):
        ref, started, reply, problem = self.entities.ref(Account, account), self.clock(), None, ""
        try:
            reply = await ref.ask(message, request_id=request_id, timeout=random.choice(self.timeouts))
            outcome = "acknowledged"
        except (ActorCrashed, ActorStopped, MailboxFull, NotDelivered, DeliveryUnknown, trio.TooSlowError) as error:
            outcome = "unknown" if isinstance(error, DeliveryUnknown | trio.TooSlowError) else "not applied"
            problem = f"{type(error).__name__}: {error}"
        self.record(Attempt(account, getattr(message, "id", None), started, self.clock(), outcome, reply, problem))
        return outcome


async def read_statements(entities, accounts):
    return {account: await entities.ref(Account, account).ask(Statement(), timeout=120) for account in accounts}


def is_settled(statements):
    """Return whether the same transfers are debited and credited."""
    debited = {transfer for state in statements.values() for transfer, _, _ in state.debits}
    return debited == {transfer for state in statements.values() for transfer in state.credits}


def check_history(attempts, statements):
    """Check what the clients saw against the final state of every account."""
    _check_requests(attempts, statements)
    for account in statements:
        _check_freshness([each for each in attempts if each.account == account and each.reply is not None])
    _check_credits(statements)
    total = sum(state.balance for state in statements.values())
    assert total == OPENING_BALANCE * len(statements), f"the total changed to {total}"


def _check_requests(attempts, statements):
    applied = Counter(transfer for state in statements.values() for transfer, _, _ in state.debits)
    doubled = [transfer for transfer, count in applied.items() if count > 1]
    assert not doubled, f"requests were applied twice: {doubled}"
    may_be_applied = {each.transfer for each in attempts if each.outcome != "not applied"}
    for each in attempts:
        if each.reply is not None:
            stored = statements[each.account].position(each.reply.count)
            assert each.reply == stored, f"acknowledged state was lost: {each}, but the account has {stored}"
            assert each.transfer in (None, stored.last), f"a request got the reply to another: {each}"
        elif each.transfer not in may_be_applied:
            assert each.transfer not in applied, f"a rejected request was applied: {each}"


def _check_freshness(replies):
    """A read must reflect every reply that any client had received before it started."""
    replies = sorted(replies, key=lambda each: each.ended)
    newest = [0, *accumulate((each.reply.count for each in replies), max)]
    for read in replies:
        if read.transfer is None:
            expected = newest[bisect_left(replies, read.started, key=lambda each: each.ended)]
            assert read.reply.count >= expected, f"a read was stale: {read}, after a reply with {expected} debits"


def _check_credits(statements):
    sent = Counter((transfer, to) for state in statements.values() for transfer, to, _ in state.debits)
    received = Counter((transfer, account) for account, state in statements.items() for transfer in state.credits)
    assert not sent - received, f"credits were lost: {list(sent - received)}"
    assert not received - sent, f"credits were applied twice or without a debit: {list(received - sent)}"
    arrival = {transfer: index for state in statements.values() for index, transfer in enumerate(state.credits)}
    for account, state in statements.items():
        by_recipient = defaultdict(list)
        for transfer, to, mode in state.debits:
            if mode not in UNORDERED_MODES:
                by_recipient[to].append(arrival[transfer])
        assert all(each == sorted(each) for each in by_recipient.values()), f"credits from {account} were reordered"
