"""Describe the interfaces of the installed Tenure as plain data, independently of its private module layout.

`_released.py` runs this file as a program on the code of a release, and merges its output into the API snapshot. The
arguments are the routes that earlier releases have had.
"""

from __future__ import annotations

import ast
import contextlib
import dis
import enum
import importlib
import inspect
import io
import json
import pkgutil
import re
import sys
import tempfile
import typing
from functools import cache
from pathlib import Path

import attrs
import trio

from actors import Actor, open_system
from actors.cli import main
from actors.page import GetAddress, LivePage, PageSettings, PageSources
from lifecycle import ServiceLifecycle

PACKAGES = ("actors", "leases", "lifecycle", "transport")
SPECIAL_METHOD = re.compile(r"__(a?enter|a?exit|a?iter|a?next|await|call|len|contains|getitem)__")


@cache
def modules():
    """Import and return every module of the distribution."""
    found = [importlib.import_module(name) for name in PACKAGES]
    inner = [info.name for root in found for info in pkgutil.walk_packages(root.__path__, f"{root.__name__}.")]
    return found + [importlib.import_module(name) for name in inner if not name.endswith("__main__")]


@cache
def exports():
    public = [module for module in modules() if "._" not in module.__name__]
    return {f"{module.__name__}.{name}": getattr(module, name) for module in public for name in module.__all__}


def is_ours(cls):
    return cls.__module__.partition(".")[0] in PACKAGES


@cache
def classes():
    return {
        value for module in modules() for value in vars(module).values() if inspect.isclass(value) and is_ours(value)
    }


@cache
def private_class_names():
    return {cls.__name__ for cls in classes()} - {name.rpartition(".")[2] for name in exports()}


def syntax_nodes(pattern=""):
    """Yield the syntax nodes of the modules whose source matches `pattern`."""
    for module in modules():
        source = Path(module.__file__).read_text(encoding="utf-8")
        if re.search(pattern, source):
            yield from ast.walk(ast.parse(source))


def describe_default(value):
    if value is None or isinstance(value, (int, float, str, bytes, enum.Enum)):
        return repr(value)
    return "..."


def requires_private_object(function):
    """Return whether a required argument has a private type, so that applications cannot call `function`."""
    types = " ".join(str(p.annotation) for p in inspect.signature(function).parameters.values() if p.default is p.empty)
    return not private_class_names().isdisjoint(re.findall(r"\w+", types))


def describe_callable(function):
    """Return the calling convention. Annotations are left out because they do not affect a running program."""
    try:
        parameters = inspect.signature(function).parameters.values()
    except ValueError:  # A constructor inherited from a built-in type.
        return {}
    return {
        "parameters": [
            [p.name, p.kind.name.lower(), None if p.default is p.empty else describe_default(p.default)]
            for p in parameters
        ],
        "async": inspect.iscoroutinefunction(function),
    }


def member_names(cls):
    names = set()
    for base in filter(is_ours, cls.__mro__):
        names.update(vars(base), inspect.get_annotations(base))
        if inspect.isfunction(init := vars(base).get("__init__")):
            names.update(step.argval for step in dis.get_instructions(init) if step.opname == "STORE_ATTR")
    if attrs.has(cls):
        names.update(attrs.fields_dict(cls))
    # A trailing underscore marks a member as internal to the framework.
    return sorted(name for name in names if name == name.strip("_") or SPECIAL_METHOD.fullmatch(name))


def api():
    """Describe every exported name and every public member of the exported classes."""
    found = {}
    for name, value in exports().items():
        if inspect.isclass(value) and is_ours(value):
            is_enum = issubclass(value, enum.Enum)
            found[name] = {} if is_enum or typing.Protocol in value.__bases__ else describe_callable(value)
            bases = [base for base in value.__mro__[:-1] if is_ours(base) or issubclass(base, BaseException)]
            found[name]["bases"] = sorted({base.__name__ for base in bases} - private_class_names())
            if is_enum:
                found[name]["values"] = [f"{member.name}={member.value!r}" for member in value]
            for member in member_names(value):
                method = getattr(value, member, None)
                if isinstance(method, property) and "-> 'Callable[[]," in str(inspect.signature(method.fget)):
                    method = method.fget  # `instance.member()` works as it does for a method without arguments.
                is_method = inspect.isfunction(method) or inspect.ismethod(method)
                if is_method and issubclass(value, Actor) and requires_private_object(method):
                    continue  # A private message handler, or a hook that only the framework calls.
                found[f"{name}.{member}"] = describe_callable(method) if is_method else {}
        elif typing.get_origin(value) is typing.Literal:
            found[name] = {"values": list(typing.get_args(value))}
        else:
            found[name] = describe_callable(value) if inspect.isfunction(value) else {}
    return found


def cli_flags(*command):
    """Return the flags of a command and its subcommands, as listed by `--help`."""
    with contextlib.redirect_stdout(io.StringIO()) as output:
        assert main([*command, "--help"]) == 0
    text = output.getvalue()
    options = " ".join(re.findall(r"^ {1,6}(-.*?)(?:  |$)", text, re.MULTILINE))
    found = {" ".join(("tenure", *command)): sorted(set(re.findall(r"(?<![\w-])--?\w[\w-]*", options)))}
    section = text.partition("\nCommands")[2].partition("\n\n")[0]
    for name in re.findall(r"^  ([a-z][\w-]*)", section, re.MULTILINE):
        found |= cli_flags(*command, name)
    return found


def metrics():
    """Return each metric's type, its labels, and the values of the labels that have a fixed set."""
    found = {}
    for module in modules():
        table = vars(module).get("METRICS", ())
        for metric in table.values() if hasattr(table, "values") else table:
            found[metric.name] = {"type": metric.kind, "labels": {k: list(v) for k, v in metric.labels.items()}}
    return found


@cache
def displayed_names():
    """Return the names that appear in metric labels, actor paths, spans and logging configuration."""
    loggers, paths = set(), set()
    for node in syntax_nodes(r"(ogger|Log|Child|supervise)\("):
        match node:
            case ast.Call(
                func=ast.Attribute(attr="getLogger" | "get_logger") | ast.Name(id="get_logger"),
                args=[ast.Constant(value=name)],
            ):
                loggers.add(name)
            case ast.Call(func=ast.Name(id="QuietLog" | "RateLimitedLog"), args=[ast.Constant(value=area)]):
                loggers.add(area if "." in area else f"tenure.leases.{area}")
            case ast.Call(func=ast.Name(id="Child") | ast.Attribute(attr="supervise"), keywords=keywords):
                paths.update(k.value.value for k in keywords if k.arg == "name" and isinstance(k.value, ast.Constant))
    actors = {cls.__name__ for cls in classes() if issubclass(cls, Actor)} - {"Actor", "Host"}  # Never spawned.
    return {"loggers": sorted(loggers), "actor classes": sorted(actors), "actor paths": sorted(paths)}


async def route_statuses(requests):
    """Send unauthenticated requests, such as "GET /livez", to a dashboard with probes. Return their HTTP statuses."""
    found = {}
    with tempfile.NamedTemporaryFile(buffering=0) as token:
        token.write(b"a-token-that-is-long-enough")
        async with open_system() as system:
            service = ServiceLifecycle()
            await service.start(system.service)
            service.mark_ready()
            settings = PageSettings(host="127.0.0.1", port=0, admin_token_file=Path(token.name))
            page = await system.spawn(LivePage, settings, PageSources(service=service))
            address = await page.ask(GetAddress())
            for request in requests:
                async with await trio.open_tcp_stream(*address) as stream:
                    await stream.send_all(f"{request} HTTP/1.1\r\nHost: localhost\r\n\r\n".encode())
                    found[request] = int(b"".join([chunk async for chunk in stream]).split()[1])
            system.stop()
    return found


def routes(known):
    """Discover the routes by requesting every string constant of the source that looks like a URL path.

    That misses a path that the source builds from parts, so the `known` requests are sent too, and always reported.
    """
    constants = {node.value for node in syntax_nodes() if isinstance(node, ast.Constant) and type(node.value) is str}
    requests = {
        f"{method} {path}" for path in constants if re.fullmatch(r"/[\w./]*", path) for method in ("GET", "POST")
    }
    statuses = trio.run(route_statuses, sorted({*requests, *known}))
    return {request: status for request, status in statuses.items() if request in known or status not in (404, 405)}


if __name__ == "__main__":
    sections = {"api": api(), "cli": cli_flags(), "metrics": metrics(), "names": displayed_names()}
    print(json.dumps(sections | {"routes": routes(sys.argv[1:])}))
