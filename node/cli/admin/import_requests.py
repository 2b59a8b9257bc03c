"""Requests of `qaexchange user import` and `contest roster`, which send many rows at a time.

The idempotency key of a new user is derived from the name, so that a repeated import recognises its own users. It is
also keyed with a local secret. Registration is public and accepts any key, so an attacker who could guess one would be
mistaken for the imported user and receive the deposit.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from hashlib import blake2b
from typing import Final

from api.access.identity.normalization import canonical_name
from node.cli.credentials import state_dir
from node.host.errors import SecretsError
from node.host.runtime import entropy
from node.host.security import private_files
from node.host.terminal.screen import say
from qaexchange import ClientError
from qaexchange.bodies.admin.imports import ROWS_MAX

KEY_BYTES: Final = 32


def key(*, make: bool) -> bytes:
    """Return the secret, stored on this machine, from which `user import` derives its idempotency keys. Raises
    SecretsError.

    If there is none yet, create it when `make` is true, and otherwise return empty bytes.
    """
    path = state_dir() / "import.key"
    if path.exists():
        return private_files.read(path, "")
    if not make:
        return b""
    made = entropy.random_bytes(KEY_BYTES)
    try:
        path.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        private_files.write_new(path, made)
    except OSError as error:
        raise SecretsError(f"{path}: cannot be written: {error.strerror or error}; nothing was done") from error
    return made


def user_request_id(username: str, secret: bytes) -> str:
    """Return the idempotency key that creates a user. Every release must derive the same keys."""
    message = f"user\n{canonical_name(username)}".encode()
    return f"table:{blake2b(message, digest_size=16, key=secret).hexdigest()}"


def send_rows[Row, Done](
    send: Callable[[Sequence[Row]], list[Done]], rows: Sequence[Row], lines: Sequence[int]
) -> list[Done]:
    """Send rows until all are done, and return their results. Raises ClientError or RequestFailed.

    `lines` has each row's line in the table.
    """
    results: list[Done] = []
    while (start := len(results)) < len(rows):
        try:
            results += send(rows[start : start + ROWS_MAX])
        except ClientError:
            advice = "Run the same command again to resume; nothing is imported twice"
            say(f"Stopped at line {lines[start]}. {advice}.", err=True)
            raise
    return results
