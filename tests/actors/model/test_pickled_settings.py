"""Pickles name the module that defines a class, so these public values must keep theirs."""

import pickle

from actors import Backoff, Mailbox

PICKLED_BY_0_10_0 = (
    b"(ccopy_reg\n_reconstructor\np0\n(cactors._supervision._backoff\nBackoff\np1\nc__builtin__\nobject"
    b"\np2\nNtp3\nRp4\n(dp5\nVinitial\np6\nI2\nsVmax\np7\nI9\nsVfactor\np8\nF2.0\nsVjitter\np9\nF0.0\nsbg0\n(cacto"
    b"rs._mailbox._settings\nMailbox\np10\ng2\nNtp11\nRp12\n(dp13\nVlimit\np14\nI7\nsVpolicy\np15\nVreject\np"
    b"16\nsVcontrol_limit\np17\nI100\nsVbudget\np18\nNsVsize\np19\nNsbtp20\n."
)


def test_settings_that_an_earlier_release_has_pickled_still_load():
    assert pickle.loads(PICKLED_BY_0_10_0) == (Backoff(2, max=9), Mailbox(7, "reject"))
