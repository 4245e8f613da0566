"""Load the actors of a how-to guide, so that a test can run them against faults."""

import ast
import sys
from types import ModuleType

from tests.project.tutorial_runner import BLOCK, PAGES


def definitions(text, replacing=()):
    """Return the globals of the program that contains `text`, without its calls of `logging.disable` and `trio.run`.

    `replacing` maps parts of the program's text, such as its input, to the text that takes their place.
    """
    module = _parse(program_with(text), replacing)
    module.body = [statement for statement in module.body if not isinstance(statement, ast.Expr)]
    names = {"__name__": __name__}
    exec(compile(module, "recipe", "exec", dont_inherit=True), names)
    return names


def program_with(text):
    """Return the only Python block in the manual that contains `text`, whichever page it is on."""
    blocks = [block for page in PAGES for block in BLOCK.finditer(page.read_text())]
    found = [block["text"] for block in blocks if block["language"] == "python" and text in block["text"]]
    assert len(found) == 1, f"{len(found)} programs in the manual contain {text!r}. Choose a text that only one has."
    return found[0]


def import_program(program, monkeypatch, replacing=()):
    """Import the text `program` for one test, without a final call or `with` block, which would run the program."""
    tree = _parse(program, replacing)
    if isinstance(tree.body[-1], (ast.Expr, ast.With)):
        tree.body.pop()
    module = ModuleType("recipe")
    del module.__spec__  # Formatting a traceback warns if it is None.
    monkeypatch.setitem(sys.modules, module.__name__, module)  # Annotations are resolved through `sys.modules`.
    exec(compile(tree, module.__name__, "exec", dont_inherit=True), vars(module))
    return module


def _parse(program, replacing):
    for old, new in dict(replacing).items():
        assert old in program, f"The program does not contain {old!r}. Update the test's replacement."
        program = program.replace(old, new)
    return ast.parse(program)
