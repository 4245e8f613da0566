"""The state machine of a `Cell`: its states, and the transitions between them.

An actor runs as a series of incarnations in one task. `Cell.state` is where that task is:

    starting --> running --> stopping --> ended
      ^  |         |            ^
      |  v         |            |        (starting --> stopping is possible too)
    restarting <---+            |
         +----------------------+

Other tasks never interrupt it directly. They record a request, and the actor's task acts on it at its next checkpoint.
A request can arrive in any state, so each independent concern has a small state variable of its own:

| Variable      | Question                                          | Changed by                                      |
|---------------|---------------------------------------------------|-------------------------------------------------|
| `state`       | Where is the actor's task?                        | `enter`                                         |
| `runner`      | What runs its code?                               | `_runner`                                       |
| `instance`    | Does the instance need a hook call when it stops? | `ready`, `end_inbox`, `_runner`                 |
| `ending`      | How was it asked to stop: drain, stop or kill?    | `end`; reset by `_runner`                       |
| `stop_origin` | Who asked?                                        | `end`; reset by `_runner`                       |
| `supervision` | Has the supervisor dealt with this incarnation?   | `halt`, the supervisor, `_runner`               |
| `signal`      | Why must the message loop return?                 | any request; reset by `_runner`                 |
| `decision`    | While *restarting*: what happens next?            | `decide`, `restart`, `_runner`                  |
| `shortfall`   | Why is the shutdown report unhealthy?             | `cleanup_timed_out`, `Losses.record`            |

The last two are in `Cell.recovery`, because most actors never need them.
"""

from typing import Final, Literal

State = Literal["starting", "running", "restarting", "stopping", "ended"]

TRANSITIONS: Final[dict[State, tuple[State, ...]]] = {
    # The factory and `started` run. A failed restart goes back to the supervisor; a failed first start is final.
    "starting": ("running", "restarting", "stopping"),
    # Messages are processed, also during a drain.
    "running": ("restarting", "stopping"),
    # No incarnation runs, and the mailbox is kept. Entered again for each step of a group restart.
    "restarting": ("restarting", "starting", "stopping"),
    # The mailbox is closed. Children stop, then the `stopping` hook runs.
    "stopping": ("ended",),
    # `Cell.exit` is set.
    "ended": (),
}

Runner = Literal[
    "none",  # -> dormant, task. Its task has not run yet, or the cell stands for a pool or a remote actor.
    "dormant",  # -> task. Only its callers have run its handlers; see `_runner._dormant`.
    "task",  # Final. It has a task, which sets `Cell.task` in its first step.
]

InstanceState = Literal[
    "never_started",  # -> started. A failure is raised in the spawner, not reported to the supervisor.
    "started",  # -> inbox_ended, discarded. It gets one call of `restarting` or `stopping`.
    "inbox_ended",  # -> discarded, or started if resumed. Like started, but it has read its inbox to the end.
    "discarded",  # -> started. The previous instance is gone, and the next has not started.
]

StopOrigin = Literal[
    "self",  # -> external, or None on restart. `context.stop()` or `context.drain()`; a permanent child restarts.
    "external",  # Final. The actor restarts only to finish a drain.
    "shutdown",  # -> external. Like external, but the request is the drain of a graceful shutdown.
]

SupervisionState = Literal[
    "undecided",  # -> halting, decided. If the actor stops with a failure now, the report is unhealthy.
    "halting",  # -> decided, or undecided if a stop intervenes. The supervisor ends this incarnation to restart it.
    "decided",  # -> halting, or undecided with the next incarnation. The supervisor has handled the exit.
]

SupervisorDecision = Literal[
    "clear",  # Discard the instance, then wait for the next decision.
    "restart",
    "resume",  # Continue with the same instance.
    "forget",  # The supervisor removes the child.
    "end",  # Stop waiting for the supervisor: the actor or the supervisor was asked to stop.
]

LoopSignal = Literal[
    "needs_scope",  # The next handler is async. Reenter the loop inside a cancel scope, which idle actors do not have.
    "abandoned",  # The scope was cancelled because the asker left. Reenter the loop with a new one.
    "blocked",  # Wait before the next message, for an abandoned lane call or for concurrent calls; see `_blocking`.
    "leave",  # End the incarnation before the next message.
]

Shortfall = Literal[
    "cleanup_timed_out",  # -> messages_left
    "messages_left",  # Final. Accepted work was lost; see `Recovery.losses`.
]

STOP_SEVERITY: Final = {"drain": 1, "stop": 2, "kill": 3}
"""A stop request overrides an earlier one only if it is more severe."""
