"""A server that has run out of file descriptors cannot import, so it must not need to."""

import pytest

from tests._subprocess import Child

pytestmark = pytest.mark.system

WITHOUT_DESCRIPTORS = """
import logging, resource, socket, sys
import trio
from actors import Actor, Call, Child, batched, method, one_for_one, open_system
from actors.net import Connection, listen

class Hub(Actor[Call["Hub"]]):
    @method
    def defer(self) -> int:
        reply = self.context.later(Hub.defer)
        reply.set(1)
        return reply

    @method
    def crash(self) -> None:
        {}["é"] + 1

    @method(concurrent=2)
    async def count(self):
        yield 1

    @batched(2)
    def double(self, numbers: list[int]) -> list[int]:
        return [2 * number for number in numbers]

class Busy(Connection[object]):
    is_ready = False

    async def received(self, line):
        context = self.context
        if not self.is_ready:
            context.send_after(0.01, Busy.resume())
            return context.stash()
        context.log.warning("logged", size=1)
        hub = await (await context.supervise(one_for_one())).start(Child(Hub))
        context.watch(hub, as_=Busy.resume())
        await hub.ask(Hub.defer())
        hub.tell(Hub.crash())
        await hub.ask(Hub.defer())
        await hub.stop()
        hub.tell(Hub.crash())
        pool = await context.pool(Hub, size=1)
        async with pool.stream(Hub.count()) as numbers:
            assert await pool.map(Hub.double, numbers) == [2]
        str(context.system.dump())
        await self.write(b"done")
        context.nme

    @method
    def resume(self) -> None:
        self.is_ready = True
        self.context.unstash_all()

async def main():
    async with open_system() as system:
        server = await listen(system, [], Busy)
        client, accepted = (trio.SocketStream(trio.socket.from_stdlib_socket(end)) for end in socket.socketpair())
        resource.setrlimit(resource.RLIMIT_NOFILE, (3, 3))
        sys.addaudithook(lambda event, args: event == "import" and print("imported", args[0]))
        server.attach(accepted)
        await client.send_all(b"request\\n")
        print(b"".join([data async for data in client]).decode())
        await client.aclose()
    system.report.render()
    system.report.to_json()

logging.basicConfig()
trio.run(main)
"""

LAZY_IMPORTS = """
import ast, importlib.util, sys
from actors.net import listen

def walk_code(node):  # Like `ast.walk`, without annotations.
    yield node
    for child in ast.iter_child_nodes(node):
        if child not in (getattr(node, "annotation", None), getattr(node, "returns", None)):
            yield from walk_code(child)

def module_of(node, alias, package):
    if isinstance(node, ast.Import):
        return alias.name
    return importlib.util.resolve_name("." * node.level + (node.module or ""), package)

loaded = dict(sys.modules)
for name, module in loaded.items():
    if name.partition(".")[0] in ("actors", "lifecycle", "_tenure"):
        with open(module.__file__) as file:
            tree = ast.parse(file.read())
        functions = [node for node in ast.walk(tree) if isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef)]
        code = [node for function in functions for statement in function.body for node in walk_code(statement)]
        used = {node.id for node in code if isinstance(node, ast.Name)}
        for node in [*code, *(node for node in tree.body if getattr(node, "is_lazy", False))]:
            if isinstance(node, ast.Import | ast.ImportFrom):
                for alias in node.names:
                    is_used = not node.is_lazy or (alias.asname or alias.name).partition(".")[0] in used
                    if is_used and (target := module_of(node, alias, module.__package__)) not in loaded:
                        print(target)
"""


def test_first_use_of_each_feature_needs_no_descriptor():
    with Child("-c", WITHOUT_DESCRIPTORS, fork=False) as server:
        status, output, errors = server.finish()
    assert (status, output) == (0, "done\n"), errors
    assert all(text in errors for text in ("logged", "KeyError", "AttributeError"))
    assert "Too many open files" not in errors


def test_server_leaves_no_import_for_later():
    with Child("-c", LAZY_IMPORTS, fork=False) as scan:
        status, output, errors = scan.finish()
    assert (status, errors) == (0, "")
    # These are imported when metrics are set up, and by the test kit.
    allowed = {"prometheus_client", "time_machine"}
    assert {name for name in output.split() if name.partition(".")[0] not in allowed} == set()


def test_tcp_server_imports_no_websocket_library():
    with Child("-c", "import sys; from actors.net import Connection, listen; print(*sys.modules)", fork=False) as scan:
        modules = set(scan.finish()[1].split())
    assert modules & {"trio", "wsproto", "trio_websocket", "h11"} == {"trio"}
