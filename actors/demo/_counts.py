"""Count lines, words, functions and tokens. Sans-I/O."""

import heapq
import re
import unicodedata
from collections import Counter
from collections.abc import Mapping

import attrs

TOKENS_PER_FILE = 16
"""Number of most frequent tokens retained for each file."""

MAX_TOKENS = 100_000
"""Limit on distinct tokens in a sum. When it is exceeded, the rarer half is discarded."""

_FUNCTION = re.compile(r"^[ \t]*(?:async[ \t]+)?def[ \t]+\w", re.MULTILINE)


@attrs.frozen
class Counts:
    """Statistics for one text."""

    lines: int
    words: int
    functions: int
    tokens: Mapping[str, int]
    """Frequencies of words that start with a letter and have at least four characters."""


@attrs.define
class Sum:
    """A running total of `Counts`."""

    lines: int = 0
    words: int = 0
    functions: int = 0
    tokens: Counter[str] = attrs.field(factory=Counter[str])

    def add(self, counts: Counts) -> None:
        self.lines += counts.lines
        self.words += counts.words
        self.functions += counts.functions
        self.tokens.update(counts.tokens)
        if len(self.tokens) > MAX_TOKENS:
            self.tokens = Counter(dict(most_frequent(self.tokens, MAX_TOKENS // 2)))

    def to_file_counts(self) -> Counts:
        """Return the total with only the most frequent tokens."""
        tokens = dict(most_frequent(self.tokens, TOKENS_PER_FILE))
        return Counts(self.lines, self.words, self.functions, tokens)


def count_text(data: bytes, kind: str) -> Counts:
    """Count a text, or a block that ends at a line boundary. Invalid UTF-8 is not counted as words."""
    # An accent can be a character of its own, and a line can end in LF, CRLF or CR.
    text = unicodedata.normalize("NFC", data.decode("utf-8-sig", "replace")).replace("\r\n", "\n").replace("\r", "\n")
    words = Counter(_find_words(text))
    return Counts(
        lines=text.count("\n") + (text[-1:] not in ("", "\n")),
        words=words.total(),
        functions=len(_FUNCTION.findall(text)) if kind == "python" else 0,
        tokens={word: n for word, n in words.items() if len(word) >= 4 and word[0].isalpha()},
    )


def _find_words(text: str) -> list[str]:
    """Return the words with their combining marks, such as the vowel signs of Hindi, for which `re` has no class."""
    characters = () if text.isascii() else set(text)
    marks = "".join(sorted(each for each in characters if unicodedata.category(each).startswith("M")))
    return re.findall(rf"\w[\w{marks}]*", text)


def is_binary(start: bytes) -> bool:
    """Guess from its first block whether a file is binary."""
    return b"\0" in start


def most_frequent(tokens: Mapping[str, int], limit: int) -> list[tuple[str, int]]:
    """Return the `limit` most frequent tokens, breaking ties alphabetically."""
    return heapq.nsmallest(limit, tokens.items(), key=lambda item: (-item[1], item[0]))
