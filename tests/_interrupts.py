"""Deliver Ctrl-C at an exact place, through the handler that plain `trio.run` installs."""

import signal
import sys

import trio


def _interrupt_when(is_place):
    def profile(frame, event, _):
        if is_place(frame, event):
            sys.setprofile(None)
            signal.getsignal(signal.SIGINT)(signal.SIGINT, frame)

    sys.setprofile(profile)


def interrupt_before_next_wait(called_by=None):
    """Deliver one SIGINT just as a task that has registered for a wakeup is about to suspend.

    `called_by` selects the wait by the qualified name of its function.
    """

    def is_place(frame, event):
        is_wait = event == "call" and frame.f_code is trio.lowlevel.wait_task_rescheduled.__code__
        return is_wait and called_by in (None, frame.f_back.f_code.co_qualname)

    _interrupt_when(is_place)


def interrupt_after(name):
    """Deliver one SIGINT as the function with this qualified name next returns."""
    _interrupt_when(lambda frame, event: event == "return" and frame.f_code.co_qualname == name)
