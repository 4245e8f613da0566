"""Link names in the manual and in docstrings to their reference entries. `_names` has the rule."""

import re
from functools import cache

from docutils import nodes
from sphinx import addnodes
from sphinx.application import Sphinx
from sphinx.domains.python import PyXRefRole
from sphinx.environment import BuildEnvironment
from sphinx.util.nodes import make_refnode

from ._names import Names, own_names

NAME = re.compile(r"[A-Za-z_][\w.]*(\(\))?")
COMPARISONS = "howto/migration/"
"""Pages about other systems, whose classes have names such as `Actor` and `Consumer` too. They get no links."""
UNLINKED = (nodes.reference, nodes.title, addnodes.desc)
"""Elements whose code is left alone. A `desc` is a reference entry, whose docstring links through the default role."""


class Code(PyXRefRole):
    """Default role: renders single backticks as code, and links them if they name an object."""

    def run(self) -> tuple[list[nodes.Node], list[nodes.system_message]]:
        if NAME.fullmatch(self.text):
            self.name = "py:obj"
            return super().run()
        return [nodes.literal(self.rawtext, self.text, classes=["code"])], []


def setup(app: Sphinx) -> None:
    app.add_role("code-or-name", Code(innernodeclass=nodes.literal))
    app.connect("doctree-read", _disable_fuzzy_links)
    app.connect("missing-reference", _link_docstring)
    app.connect("doctree-resolved", _link_page)


@cache
def _index(env: BuildEnvironment) -> tuple[Names, dict[str, tuple[str, str]]]:
    """Return the index of names, and the page and anchor of each entry. Call it only after all pages are read."""
    objects = env.get_domain("py").get_objects()
    # A negative priority marks a second name for an entry, such as the one in its private module.
    places = {entry: (page, anchor) for entry, _, _, page, anchor, priority in objects if priority >= 0}
    return Names(places), places


def _link(app: Sphinx, page: str, entry: str, content: nodes.Node) -> nodes.reference:
    target, anchor = _index(app.env)[1][entry]
    return make_refnode(app.builder, page, target, anchor, content, entry)


def _disable_fuzzy_links(app: Sphinx, doctree: nodes.document) -> None:
    """Drop false `refspecific` flags. Sphinx only tests their presence, and would link `bytes` to an attribute."""
    for node in doctree.findall(addnodes.pending_xref):
        if not node.get("refspecific"):
            node.attributes.pop("refspecific", None)


def _link_docstring(
    app: Sphinx, env: BuildEnvironment, node: addnodes.pending_xref, content: nodes.Element
) -> nodes.reference | None:
    """Link a name in a docstring or signature that Sphinx did not find in the same class or module."""
    entry = _index(env)[0].entry_for(node["reftarget"]) if node.get("refdomain") == "py" else None
    return _link(app, node["refdoc"], entry, content) if entry else None


def _link_page(app: Sphinx, doctree: nodes.document, page: str) -> None:
    """Link the inline code in a page's text."""
    if page.startswith(COMPARISONS):
        return
    own = {name for block in doctree.findall(nodes.literal_block) for name in own_names(block.astext())}
    for code in list(doctree.findall(nodes.literal)):
        if not _is_inside(code, UNLINKED) and (entry := _index(app.env)[0].entry_on_page(code.astext(), own)):
            code.parent.replace(code, _link(app, page, entry, code.deepcopy()))


def _is_inside(node: nodes.Node, kinds: tuple[type[nodes.Element], ...]) -> bool:
    return node.parent is not None and (isinstance(node.parent, kinds) or _is_inside(node.parent, kinds))
