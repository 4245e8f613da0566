"""The routes, and the `Route` through which a test makes calls."""

import pickle
import socket
import threading
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack, contextmanager, nullcontext
from functools import cached_property, partial
from itertools import count, groupby
from typing import NamedTuple
from uuid import uuid4

import pytest
from anyio.from_thread import start_blocking_portal

from tests._polling import wait_for
from tests._subprocess import TIMEOUT

from ._differences import Raises
from ._shop import CAPACITY, Call, Caller, MakeCall, Shop, Transaction
from ._workflows import Events, Workflow

DATABASES = "sqlite", "postgresql"
UNFINISHED = "scheduled", "waiting", "running", "retrying"

eventually = partial(wait_for, poll=0.003)  # Most tests wait for a job that takes about a millisecond.


class RouteName(NamedTuple):
    caller: str
    store: str
    spelling: str

    def __str__(self):
        return "-".join(self)


ROUTES = [
    RouteName(caller, store, spelling)
    for caller, stores, spellings in [
        ("running", (*DATABASES, "embedded"), ("sync", "trio", "asyncio")),
        ("no_app", (*DATABASES, "testing"), ("sync", "trio", "asyncio")),
        ("connection", ("postgresql",), ("sync", "asyncio")),
        ("child", (*DATABASES, "embedded"), ("sync", "trio")),
        ("entity", (*DATABASES, "embedded", "testing"), ("trio",)),
    ]
    for store in stores
    for spelling in spellings
]


def parameters(names):
    """Return pytest's parameters for routes. A short run keeps one spelling of each caller and store."""

    def group(name):  # It keeps only one caller in `app.testing()`, where each test starts an app of its own.
        return pytest.mark.parameter_group(name.store, None if name.store == "testing" else name.caller)

    return [pytest.param(name, id=str(name), marks=group(name)) for name in names]


def select(*words, but=(), one_spelling=False):
    """Return the routes that have one of `words` (by default all) in their name, and none of `but`."""
    names = [name for name in ROUTES if {*name} & {*(words or name)} and not {*name} & {*but}]
    return [next(group) for _, group in groupby(names, lambda name: name[:2])] if one_spelling else names


def on(*words, **options):
    """Run a test only on the routes that `select` returns."""
    return pytest.mark.parametrize("route", parameters(select(*words, **options)), indirect=True)


class Deployment:
    """A worker that runs in a background thread until `stack` ends, its child process, and an app that never runs.

    `direct_url` gives the test its own way to a store that has faults. `proxy` is what `url` leads through.
    """

    def __init__(self, stack: ExitStack, worker: Shop, url: str, direct_url: str | None = None, proxy=None):
        self.url, self.direct_url, self.proxy, self.worker, self._stack = url, direct_url, proxy, worker, stack
        self.client = Shop(worker.app.name, url)
        self.observer = worker if direct_url is None else Shop(worker.app.name, direct_url)
        self.old_ids = set()
        """The jobs of earlier tests."""
        self._child_lock = threading.Lock()
        stack.callback(self.client.app.disconnect)
        stack.callback(self.observer.app.disconnect)
        self.loop = stack.enter_context(start_blocking_portal("trio"))
        stack.enter_context(self.loop.wrap_async_context_manager(worker.app.open(store=url)))

    @cached_property
    def _child(self):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.settimeout(TIMEOUT)
            self.worker.serve_calls.enqueue_sync(listener.getsockname()[1])
            link = self._stack.enter_context(listener.accept()[0])
        return link, self._stack.enter_context(link.makefile("rb"))

    def call_in_child(self, call, spelling):
        with self._child_lock:
            link, file = self._child
            try:
                link.sendall(pickle.dumps((call, spelling)))
                return pickle.load(file)
            except EOFError, OSError:
                del self._child  # It has died. The next test gets another.
                raise


class TesterDeployment:
    """An `app.testing()` block that lasts until `stack` ends."""

    def __init__(self, stack: ExitStack):
        self.worker = self.client = self.observer = Shop("testing")
        self.old_ids = set()
        self.tester = stack.enter_context(self.worker.app.testing())


class RemoteJob:
    """Has the methods of a `Job` or a ref under their async names. They block while the route's caller makes them."""

    def __init__(self, route, target, options):
        self._route, self._target, self._options = route, target, options

    def options(self, **options):
        return RemoteJob(self._route, self._target, self._options | options)

    def call(self, method, /, *args, **kwargs):
        """Describe a call for `Route.start`."""
        return Call(self._target, self._options, method, args, kwargs)

    def prepare(self, *args, **kwargs):
        """Describe an enqueue for `Route.start` or `Route.enqueue_many`."""
        return self.call("enqueue", *args, **kwargs)

    def __getattr__(self, method):
        return lambda *args, **kwargs: self._route.call(self.call(method, *args, **kwargs))


class Route:
    """The interface of all routes.

    `idle`, `small`, `work`, `price`, `count` and `hold` are the jobs of `Shop`, as the route's caller has them.
    `shop` has the real ones, with which a test prepares and checks the store by another way.
    """

    _tickets = count()

    def __init__(self, name: RouteName, deployment: Deployment | TesterDeployment):
        self.name, self.deployment, self.shop = name, deployment, deployment.observer
        self.runs, self.release = deployment.worker.runs, deployment.worker.release
        self.idle, self.small, self.work, self.price, self.count, self.hold = (
            RemoteJob(self, job, {}) for job in ("idle", "small", "work", "price", "count", "hold")
        )
        self._used, self._paused = set(), set()
        self._threads = ThreadPoolExecutor()

    # -- calls through the route

    def counter(self, key=""):
        """Return a ref to a new `Counter`, whose key begins with `key`."""
        return RemoteJob(self, "counter", {"key": key + uuid4().hex})

    def workflow(self):
        """Return a ref to a new `Workflow`."""
        return RemoteJob(self, "counter", {"key": uuid4().hex, "type": Workflow})

    def batch(self, calls):
        """Describe a call of `enqueue_many` for `start`."""
        return Call("app", {}, "enqueue_many", (calls,))

    def enqueue_many(self, calls):
        return self.call(self.batch(calls))

    def start(self, call):
        """Make a call in the background, and return a future."""
        return self._threads.submit(self.call, call)

    def call(self, call):
        """Make a call, and return its value or raise its error."""
        (caller, _, spelling), deployment = self.name, self.deployment
        items = call.args[0] if call.target == "app" else [call]
        self._used |= {each.target for each in items if isinstance(each, Call)} - {"counter"}
        if call.method == "pause":
            self._paused.add(call.target)
        if caller == "connection" and call.method.startswith("enqueue"):
            transaction = Transaction(deployment.url.partition("?")[0])
            call = call._replace(options={"connection": transaction} | call.options)
        match caller, spelling:
            case "child", _:
                return deployment.call_in_child(call, spelling).unwrap()
            case "entity", _:
                shop = deployment.worker
                shop.calls[ticket := next(self._tickets)] = call
                shop.app.ref(Caller, "caller").ask_sync(MakeCall(ticket), timeout=TIMEOUT)
                del shop.calls[ticket]
                return shop.outcomes.pop(ticket).unwrap()
            case "running", "trio":
                return deployment.loop.call(deployment.worker.call_async, call).unwrap()
            case ("running", _) | ("connection", "asyncio"):  # An ASGI server runs the app, and a WSGI server does not.
                return deployment.worker.call(call, spelling).unwrap()
            case _:
                return deployment.client.call(call, spelling).unwrap()

    # -- intended differences

    def expected(self, situation):
        """Return the result that `_differences.py` lists for this route."""
        return situation.result_on(self.name)

    def expecting(self, situation):
        """Return a context manager whose block must raise the error that is listed for this route, if there is one."""
        result = self.expected(situation)
        return pytest.raises(result.error, match=result.match) if isinstance(result, Raises) else nullcontext()

    # -- the test's own view

    def stored(self, job):
        """Return the `JobInfo` of each call that this test has stored of the job with this name, newest first."""
        found, after = [], None
        while page := getattr(self.shop, job).list_sync(limit=8, after=after):
            new = [each for each in page if each.id not in self.deployment.old_ids]
            found += new
            if not new or len(page) < 8:
                break
            after = page[-1]
        return found

    def labels(self, job):
        """Return the sorted arguments of those calls."""
        return sorted(each.arguments["label"] for each in self.stored(job))

    def fill(self):
        """Fill the queue of `small`, and return the ids."""
        self._used.add("small")
        return self.shop.app.enqueue_many_sync([self.shop.small.prepare("filler")] * CAPACITY)

    def finish(self, job, id):
        """Let the worker run the due jobs, and return the `JobInfo` of this call when it has ended."""

        def ended():
            if self.name.store == "testing":
                self.deployment.tester.run(raises=False)
            info = getattr(self.shop, job).get_sync(id)
            return info.state not in UNFINISHED and info

        return eventually(ended)

    def events(self, workflow, count):
        """Let time pass until a workflow has recorded this many events, and return all that it has."""
        if self.name.store == "testing":
            self.deployment.tester.run(during=3600, raises=False)
            return workflow.ask(Events())
        # Workflows wait for retries and reminders, and each poll is a request, so `eventually` would keep a core busy.
        return wait_for(lambda: len(events := workflow.ask(Events())) >= count and events)

    @contextmanager
    def paused(self, job):
        """Keep the calls of a job from starting during the block."""
        self._paused.add(job)
        getattr(self.shop, job).pause_sync()
        yield
        getattr(self.shop, job).resume_sync()

    def wait_until_started(self, id):
        """Let the worker start a call of `hold`."""
        if self.name.store == "testing":
            self._threads.submit(self.deployment.tester.run, raises=False)
        eventually(lambda: id in self.runs)

    def close(self):
        """Leave the shared worker without unfinished jobs, keys or pauses."""
        self.release.set()
        for job in sorted(self._used):
            for info in self.stored(job):
                if info.state in UNFINISHED:
                    getattr(self.shop, job).cancel_sync(info.id)
                    if job == "hold":
                        self.finish(job, info.id)
                self.deployment.old_ids.add(info.id)
        for job in self._paused:
            getattr(self.shop, job).resume_sync()
        self._threads.shutdown()
        self.runs.clear()
        self.release.clear()
