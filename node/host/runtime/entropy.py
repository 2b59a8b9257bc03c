"""Cryptographically secure random bytes, integers and passwords."""

from __future__ import annotations

import os
import secrets
from collections.abc import Sequence
from typing import Final

# Omits 0/O and 1/l/I, because people read passwords aloud and type them.
_PASSWORD_LETTERS: Final = "abcdefghijkmnpqrstuvwxyzABCDEFGHJKLMNPQRSTUVWXYZ23456789"  # noqa: S105 (an alphabet)


def random_bytes(count: int) -> bytes:
    """Return `count` random bytes."""
    return os.urandom(count)


def random_below(limit: int) -> int:
    """Return a random integer in [0, limit)."""
    return secrets.randbelow(limit)


def random_password(groups: int = 4, letters: int = 5) -> str:
    """Return a password of `groups` hyphen-separated groups of `letters` characters (115 bits by default)."""
    return "-".join(_word(_PASSWORD_LETTERS, letters) for _ in range(groups))


def slip_password() -> str:
    """Generate a password that is easy to type from paper: three groups of lower-case characters (59 bits)."""
    return "-".join(_word("abcdefghjkmnpqrstuvwxyz23456789", 4) for _ in range(3))


def _word(alphabet: Sequence[str], letters: int) -> str:
    return "".join(secrets.choice(alphabet) for _ in range(letters))
