"""Simulate the interpreter's stack, to find the expression that each operand of an instruction comes from.

The simulation reads the instructions once, in order. An operation's result replaces its first operand, and a value that
it cannot follow is the empty `Expression`.
"""

import dis
from collections.abc import Iterator
from types import CodeType
from typing import Final, NamedTuple

ITEM: Final = "[]"
CALL: Final = "()"
REFLECTED: Final = "getattr()"
"""The result of `getattr` or `vars`."""
DERIVED: Final = "..."
"""An element from iterating or unpacking, or the result of an operator or a display with this first operand."""

TARGET_DEPTHS: Final = {"STORE_ATTR": 1, "DELETE_ATTR": 1, "STORE_SUBSCR": 2, "DELETE_SUBSCR": 2, "STORE_SLICE": 3}
"""The position on the stack of the object that an instruction changes."""
CALLS: Final = frozenset({"CALL", "CALL_KW", "CALL_FUNCTION_EX"})


class Expression(NamedTuple):
    """A variable, followed by the names of attributes and the steps above. A global variable is `global NAME`."""

    variable: str = ""
    steps: tuple[str, ...] = ()
    source: Expression | None = None
    """The value of the closest earlier assignment to the variable, if there is one."""

    def then(self, step: str) -> Expression:
        return self._replace(steps=(*self.steps, step))


def operands_in(code: CodeType) -> Iterator[tuple[dis.Instruction, list[Expression]]]:
    """Yield each instruction other than `EXTENDED_ARG`, with the stack before it."""
    stacks_at_jumps: dict[int, list[Expression]] = {}
    assigned: dict[str, Expression] = {}
    stack: list[Expression] = []
    for instruction in dis.get_instructions(code):
        # The padding stands for what an exception handler finds on the stack.
        stack = [Expression()] * (code.co_stacksize + 1) + stacks_at_jumps.get(instruction.offset, stack)
        if instruction.opname != "EXTENDED_ARG":
            yield instruction, stack
        if instruction.opcode in dis.hasjump:
            stacks_at_jumps[instruction.jump_target] = _resized(stack, instruction, jump=True)
        stack = _stack_after(instruction, stack, assigned)[-code.co_stacksize :]


def function_of(call: dis.Instruction, stack: list[Expression]) -> Expression:
    """Return what one of the `CALLS` calls."""
    return _resized(stack, call, jump=False)[-1]


def variables_of(instruction: dis.Instruction) -> list[tuple[str, bool]]:
    """Return the local variables that an instruction uses, which can be two, each with whether it is assigned."""
    name, argument = instruction.opname, instruction.argval
    if not name.startswith(("LOAD_FAST", "STORE_FAST", "LOAD_DEREF", "STORE_DEREF")):
        return []
    verbs = [word for word in name.split("_") if word in ("LOAD", "STORE")]
    variables = [argument] if isinstance(argument, str) else argument
    return [(variable, verb == "STORE") for variable, verb in zip(variables, verbs, strict=True)]


def _stack_after(
    instruction: dis.Instruction, stack: list[Expression], assigned: dict[str, Expression]
) -> list[Expression]:
    name, number = instruction.opname, instruction.arg or 0
    after = _resized(stack, instruction, jump=False)
    if variables := variables_of(instruction):
        after = [*stack]
        for variable, is_assigned in variables:
            if is_assigned:
                assigned[variable] = after.pop()
            else:
                after.append(Expression(variable, (), assigned.get(variable)))
    elif name == "LOAD_GLOBAL":
        after[len(stack)] = Expression(f"global {instruction.argval}")
    elif name == "LOAD_ATTR":
        after[len(stack) - 1] = stack[-1].then(instruction.argval)
    elif name == "COPY":
        after[-1] = stack[-number]
    elif name == "SWAP":
        after[-1], after[-number] = stack[-number], stack[-1]
    elif name in CALLS:
        reflects = number and after[-1].variable in ("global getattr", "global vars")
        after[-1] = stack[len(after) + 1].then(REFLECTED) if reflects else after[-1].then(CALL)
    elif name.startswith(("BINARY_", "BUILD_")):
        after[-1] = after[-1].then(ITEM if instruction.argrepr == ITEM else DERIVED)
    elif name in ("GET_ITER", "FOR_ITER", "UNPACK_SEQUENCE"):
        after[len(stack) :] = [stack[-1].then(DERIVED)] * (len(after) - len(stack))
    return after


def _resized(stack: list[Expression], instruction: dis.Instruction, *, jump: bool) -> list[Expression]:
    effect = dis.stack_effect(instruction.opcode, instruction.arg, jump=jump)
    return stack[: len(stack) + effect] + [Expression()] * effect
