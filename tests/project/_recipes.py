"""Load the actors of a how-to guide, so that a test can run them against faults."""

from __future__ import annotations

import ast

from tests.project.test_docs_snippets import programs
from tools.conformance import ROOT


def definitions(page, number=0, replacing=()):
    """Return the globals of one of the page's programs, without its calls of `logging.disable` and `trio.run`.

    `replacing` maps parts of the program's text, such as its input, to the text that takes their place.
    """
    program, _ = list(programs(ROOT / "docs/howto" / page))[number]
    for old, new in dict(replacing).items():
        assert old in program
        program = program.replace(old, new)
    module = ast.parse(program)
    module.body = [statement for statement in module.body if not isinstance(statement, ast.Expr)]
    names = {"__name__": __name__}
    exec(compile(module, page, "exec", dont_inherit=True), names)
    return names
