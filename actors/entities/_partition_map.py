"""The fixed mapping of entity keys to partitions, and the size limits. Both are part of the stored format."""

from typing import Final

from xxhash import xxh3_64_intdigest

HASH: Final = "xxh3_64"
SEED: Final = 0
DEFAULT_PARTITIONS: Final = 64
MAX_PARTITIONS: Final = 1024

MAX_VALUE_BYTES: Final = 1_000_000
"""The limit for a serialized state, message or reply."""
MAX_KEY_BYTES: Final = 1024
MAX_NAME_BYTES: Final = 256
"""The limit for request IDs, reminder names and entity type names."""

GENERATED_ID_PREFIX: Final = b"\xff"
"""Invalid in UTF-8, so that a generated request ID cannot collide with an application's."""

CHANNEL_PREFIX: Final = "channel:"
"""Messages for the channel `orders` are addressed to the type `channel:orders` and the empty key.

A channel has one partition. The jobs of an `App` share one such type, and have their queue's name as the key. Its
topics share another."""


def partition_of(kind: str, key: bytes, partitions: int) -> str:
    """Return the name of a key's partition, such as `Cart/17`. Each entity type has its own partitions."""
    if kind.startswith(CHANNEL_PREFIX):
        key = b""
    return f"{kind}/{xxh3_64_intdigest(key, SEED) % partitions}"


def hash_of(key: bytes) -> int:
    """Return the number that `partition_of` divides by the number of partitions."""
    return xxh3_64_intdigest(key, SEED)


def partitions_of(kind: str, partitions: int) -> list[str]:
    """Return the names of all partitions of an entity type or channel."""
    if kind.startswith(CHANNEL_PREFIX):
        return [partition_of(kind, b"", partitions)]
    return [f"{kind}/{number}" for number in range(partitions)]


def encode_text(what: str, text: object, limit: int) -> bytes:
    """Encode a key or name, which may contain NUL and lone surrogates. Raises `TypeError` or `ValueError`."""
    if not isinstance(text, str):
        raise TypeError(f"{what} must be a string (got {type(text).__name__})")
    encoded = text.encode(errors="surrogatepass")
    if len(encoded) > limit:
        raise ValueError(f"{what} must be at most {limit} bytes in UTF-8 (got {len(encoded)})")
    return encoded


def decode_text(encoded: bytes) -> str:
    """Reverse `encode_text`."""
    return encoded.decode(errors="surrogatepass")
