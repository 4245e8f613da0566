"""A history that a test of the checkers writes, event by event."""

from itertools import count

from tests.acceptance._checkers import check
from tests.acceptance._events import (
    Audited,
    Config,
    Ended,
    Exited,
    Fault,
    Invoked,
    Launched,
    Pending,
    Ready,
    Returned,
    Started,
    Terminated,
    decode,
    encode,
)
from tests.acceptance._history import History

END = 1000.0


class Story:
    """Writes a history by hand. The processes "a" and "b" have every role, and stop cleanly unless they exit first."""

    def __init__(self, deployment="sqlite", **config):
        self.events, self.numbers, self.running = [], count(), []
        self._deployment, self._config = deployment, config
        self.audit = {"accounts": {"alice": {}}}
        for name in "ab":
            self.launch(0, name)

    def launch(self, time, process, roles=("web", "worker", "host"), **changes):
        self.running.append(process)
        self.add(time, process, Launched, Config(roles, **self._config | changes), self._deployment)
        self.add(time, process, Ready)

    def add(self, time, process, event_type, *args):
        self.events.append(event_type(*args, process=process, time=time))

    def call(self, work, start, end=None, outcome="ok", reply=None, process="a"):
        number = next(self.numbers)
        self.add(start, process, Invoked, number, work)
        self.add(end or start + 0.01, process, Returned, number, outcome, reply, "" if outcome == "ok" else "Error")

    def call_in_transaction(self, work, start, replied, end, job_id=None, process="a"):
        """The transaction commits at `end`."""
        number = next(self.numbers)
        self.add(start, process, Invoked, number, work)
        self.add(replied, process, Pending, number, job_id or work.id)
        self.add(end, process, Returned, number, "ok", job_id or work.id)

    def run(self, work, start, end=None, outcome="ok", process="a", attempt=1):
        number = next(self.numbers)
        self.add(start, process, Started, number, work, work.id, attempt)
        if outcome:
            self.add(end or start + 0.005, process, Ended, number, outcome)

    def job(self, work, put, start, *args, **options):
        self.call(work, put, reply=work.id)
        self.run(work, start, *args, **options)

    def remind(self, work, *ticks):
        self.call(work, 1)
        self.run(work.derive("schedule", "Timer", work.key), 1)
        for tick in ticks:
            self.run(work, tick)
        self.audit["fired"] = [work.id] * len(ticks)

    def transfers(self, *ids, credits=None):
        debits = [(each, "alice", "direct") for each in ids]
        self.audit["accounts"] = {"alice": {"debits": debits, "credits": list(ids if credits is None else credits)}}

    def stop(self, time, process):
        self.add(time, process, Terminated)
        self.exit(time, process, 0)

    def exit(self, time, process, status):
        self.running.remove(process)
        self.add(time, process, Exited, status)

    def kill(self, time, process):
        self.add(time, process, Fault, "kill", time)
        self.exit(time, process, -9)

    def violations(self):
        events = [*self.events, Audited(time=END, **self.audit)]
        for name in self.running:
            events += [Terminated(process=name, time=END), Exited(0, process=name, time=END + 1)]
        events.sort(key=lambda each: each.time)
        return check(History(decode(encode(each)) for each in events))

    def passes(self):
        assert self.violations() == []

    def violates(self, checker, text):
        found = self.violations()
        assert {each.checker for each in found} == {checker}, found
        assert all(text in each.text for each in found), found
