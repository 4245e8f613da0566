"""A path is serializable without a registration."""

from pathlib import Path, PosixPath, PurePath, PurePosixPath, PureWindowsPath

import pydantic
import pytest
import trio

from actors import Actor, Call, method
from tests.actors.node._pair import open_pair
from tests.transport.wire.test_register_type import FILE, private_registry, reload, transfer  # noqa: F401
from transport.wire import MessageUnfit, register_type
from transport.wire._values import ValueCodec, plain_value


class Model(pydantic.BaseModel):
    file: Path
    pure: PurePosixPath


@pytest.mark.parametrize("send", [transfer, reload])
def test_each_class_of_path_arrives_as_declared(send):
    for cls in Path, PosixPath, PurePath, PurePosixPath, PureWindowsPath, trio.Path:
        copy = send(cls, cls("a/b"))
        assert (type(copy), copy) == (type(cls("a/b")), cls("a/b"))
    model = Model(file=FILE, pure=PurePosixPath("a"))
    assert send(Model, model) == model


@pytest.mark.parametrize("value", ["a/b", PureWindowsPath("a/b"), Path("caf\udce9")])
def test_sender_refuses_what_would_not_arrive_as_an_equal_path(value):
    with pytest.raises(MessageUnfit, match="field 'value'"):
        transfer(Path, value)


def test_registration_replaces_the_format_also_after_a_use():
    assert [plain_value(ValueCodec(cls, 999).encode(FILE)) for cls in (Path, PosixPath)] == ["/a/b", "/a/b"]
    register_type(Path, list[str], unstructure=lambda path: path.parts, structure=lambda data, cls: cls(*data))
    assert plain_value(ValueCodec(PosixPath, 999).encode(FILE)) == ["/", "a", "b"]


class Folder(Actor[Call["Folder"]]):
    @method
    def join(self, name: Path) -> Path:
        return FILE / name


async def test_path_goes_to_another_node_and_back(autojump_clock):
    async with open_pair() as pair:
        pair.b.export(await pair.there.spawn(Folder), "folder")
        assert await (await pair.find("folder", Folder)).ask(Folder.join(Path("c"))) == FILE / "c"
