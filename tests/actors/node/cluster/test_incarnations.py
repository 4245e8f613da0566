"""Only the process that joined under a name may connect under it."""

from actors import Child, one_for_one
from actors.node import Node, NodeActor, NodeSettings
from actors.testing import eventually, open_test_system
from tests.actors.node.cluster._actors import Speaker


async def test_node_with_a_members_name_does_not_replace_its_link(place, autojump_clock):
    async with place.members("a", "b") as (a, _), open_test_system() as system:
        ends = await a.watch(await a.node.find("speaker", Speaker, at="b"))
        refused = a.node.refused["member"]
        namesake = Node(NodeSettings("b", seeds=[a.cluster.members[0].address]))
        await system.supervise(one_for_one(), Child(NodeActor, namesake))
        await eventually(lambda: ends or a.node.refused["member"] > refused)
        assert ends == []
