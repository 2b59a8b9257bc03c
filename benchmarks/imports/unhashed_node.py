"""An `enrolling_node` that skips the hashing of new passwords, so that the rest of an import's cost shows."""

from __future__ import annotations

import bcrypt
import trio

from benchmarks.users import enrolling_node
from node.cli import main


def _skip_hashing(password: bytes, salt: bytes) -> bytes:
    return salt + b"." * 31  # a well-formed hash that matches no password


if __name__ == "__main__":
    bcrypt.hashpw = _skip_hashing
    trio.run = enrolling_node.run_with_enrolment
    raise SystemExit(main())
