"""Test vectors: tube names with their hashes and partitions (of 4096)."""

import random

VECTORS: tuple[tuple[bytes, int, int], ...] = (
    (b"default", 0x6C5B964D9473AC1A, 3098),
    (b"a", 0xE6C632B61E964E1F, 3615),
    (b"A", 0xD0D496E05C553485, 1157),
    (b"0", 0x1982E3A7BB241055, 85),
    (b"a-b", 0xF5E2D74CA89EBE1F, 3615),
    (b"+", 0xE1E462BC193C3035, 53),
    (b"/", 0x474292953285562E, 1582),
    (b";", 0x3B646805648C7C5F, 3167),
    (b".", 0xAB8A815A3D735AD3, 2771),
    (b"$", 0x7FE0F41F6D1802C5, 709),
    (b"_", 0x3F8008E68AE06A13, 2579),
    (b"()", 0x471BF6385B47C4B4, 1204),
    (b"emails", 0x81962394AFC3A2AE, 686),
    (b"Emails", 0x0366E889BF6B71AC, 428),
    (b"EMAILS", 0x683BBA75A202D263, 611),
    (b"abc", 0x78AF5F94892F3950, 2384),
    (b"def", 0x9BE4E73E699EF188, 392),
    (b"tube-1", 0xA825D57215919EF7, 3831),
    (b"tube-2", 0x6CCB226370C86DA4, 3492),
    (b"x" * 31, 0x987FADAA1D896370, 880),
    (b"x" * 32, 0x4E0C9E78CF63407F, 127),
    (b"x" * 33, 0xB2F838286AD45E97, 3735),
    (b"x" * 199, 0x180AD377AAB38FA7, 4007),
    (b"x" * 200, 0x50EF124FB1E4DE53, 3667),
    (b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789+/;.$_()-", 0xE3C3E60B9B1509D1, 2513),
)

LETTERS = VECTORS[-1][0]


def names(number: int) -> list[bytes]:
    """Generate reproducible random tube names."""
    dice = random.Random(6)
    table = bytes(LETTERS[byte % len(LETTERS)] for byte in range(256))
    return [b"t" + dice.randbytes(dice.randrange(200)).translate(table) for _ in range(number)]
