"""Idempotent requests for `qaexchange user import`.

Each request id is derived from the row, so repeating an interrupted import does nothing twice. Ids for creating users
are also keyed with a local secret. Registration is public and accepts any request id, so an attacker who could guess
one would be mistaken for the imported user and receive the deposit.
"""

from __future__ import annotations

from hashlib import blake2b
from typing import Final

from api.identity.normalization import canonical_name
from node.cli.admin.import_rows import Account, ImportUser
from node.cli.credentials import state_dir
from node.host.errors import SecretsError
from node.host.runtime import entropy
from node.host.security import private_files
from qaexchange import SyncClient

REMARK: Final = "first deposit, from a table"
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


def create(client: SyncClient, one: ImportUser, password: str, secret: bytes) -> str:
    """Create the user, unless the same request already did, and return the user id. Raises ClientError."""
    return client.create_user(
        one.username,
        password,
        one.roles,
        phone=one.phone or None,
        email=one.email or None,
        real_name=one.real_name or None,
        request_id=_id("user", one.username, secret=secret),
    ).user_id


def open_account(client: SyncClient, one: ImportUser, user_id: str, account: Account) -> str:
    """Open the account and return its id. Raises ClientError."""
    request_id = _id("account", one.username, account.name)
    return client.open_account(account.name, user_id=user_id, request_id=request_id).account_id


def deposit(client: SyncClient, one: ImportUser, account: Account, account_id: str) -> None:
    """Make an account's first deposit. A repeat with a different amount is rejected. Raises ClientError."""
    assert account.money is not None
    request_id = _id("money", one.username, account.name)
    client.deposit_for(account_id, account.money, remark=REMARK, request_id=request_id)


def _id(what: str, username: str, *more: str, secret: bytes = b"") -> str:
    message = "\n".join([what, canonical_name(username), *more]).encode()
    return f"table:{blake2b(message, digest_size=16, key=secret).hexdigest()}"
