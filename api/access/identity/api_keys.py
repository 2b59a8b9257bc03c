"""API keys, which programs send in place of a password or token.

A key has 192 random bits and cannot be guessed, so it is stored as a plain SHA-256 digest; only human passwords need
bcrypt. It contains its user id and key id, and has a fixed prefix so that secret scanners can detect it in source code.
"""

from __future__ import annotations

import hmac
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Mapping
from hashlib import sha256
from typing import Final, NamedTuple

from api.access.identity.client_address import is_within
from api.access.identity.tokens import ACTIVE, ANY, Claims, Grant
from api.base.errors import Suspended, Unauthenticated
from node.exchange.identity.credentials import ApiKey
from node.exchange.identity.users import User
from qaexchange.bodies.credentials import KEY_FORM, KEY_PREFIX

PREFIX: Final = KEY_PREFIX
ID_BYTES: Final = 6
SECRET_BYTES: Final = 24
NEVER_S: Final = 253_402_300_799  # the last second of the year 9999


class NewKey(NamedTuple):
    key_id: str
    text: str  # shown once and never stored
    digest: str


def make(user_id: str, random_bytes: Callable[[int], bytes]) -> NewKey:
    key_id = random_bytes(ID_BYTES).hex()
    text = text_of(user_id, key_id, random_bytes(SECRET_BYTES))
    return NewKey(key_id, text, _digest(text))


def text_of(user_id: str, key_id: str, secret: bytes) -> str:
    return f"{PREFIX}{user_id}_{key_id}_{urlsafe_b64encode(secret).decode()}"


def secret_in(text: str) -> bytes:
    """Return the random part of a valid key."""
    return urlsafe_b64decode(text.split("_", 3)[3])


def is_key(text: str) -> bool:
    """Return True if the text has the format of an API key.

    The format includes a user id, so a password is very unlikely to match it.
    """
    return text.startswith(PREFIX) and KEY_FORM.fullmatch(text) is not None


def ids_in(text: str) -> tuple[str, str]:
    """Return the ids of the user and the key in a text for which `is_key` holds. Neither needs to exist."""
    _, user_id, key_id, _ = text.split("_", 3)
    return user_id, key_id


def verify(text: str, users: Mapping[str, User], now_s: float, address: str) -> tuple[User, Claims]:
    """Authenticate an API key, checking its expiry and the client's IP address. Return its user and claims. Raises
    Unauthenticated.
    """
    found = KEY_FORM.fullmatch(text)
    user = users.get(found[1]) if found is not None else None
    key = user.keys.get(found[2]) if user is not None and found is not None else None
    if user is None or key is None or not hmac.compare_digest(key.digest, _digest(text)):
        raise Unauthenticated("API key is invalid or has been revoked", zh="密钥无效或已被撤销")
    if user.status != ACTIVE:
        raise Suspended("the API key's user is frozen or deleted", zh="密钥所属用户已被冻结或注销")
    check(key, now_s, address)
    if key.suspension:
        raise Suspended(
            f"API key {key.name!r} is suspended, because the access of the administrator who issued it has ended; "
            "an administrator can resume it with `qaexchange user take-over-keys`",
            zh=f"密钥“{key.name}”已暂停使用，因为签发它的管理员已失去权限；请联系管理员",
        )
    expires_s = key.expires_ns // 10**9 or NEVER_S
    return user, Claims("", user.user_id, ANY, expires_s, Grant(key_id=key.key_id), user.roles)


def check(key: ApiKey, now_s: float, address: str) -> None:
    """Raise Unauthenticated if an API key has expired or may not be used from the client's IP address."""
    if key.expires_ns and key.expires_ns <= now_s * 1e9:
        raise Unauthenticated(
            f"API key {key.name!r} has expired; create another with `qaexchange key create`",
            zh=f"密钥“{key.name}”已过期",
        )
    if key.addresses and not any(is_within(address, network) for network in key.addresses):
        raise Unauthenticated(
            f"API key {key.name!r} may not be used from {address}", zh=f"密钥“{key.name}”不允许从 {address} 使用"
        )


def _digest(text: str) -> str:
    return sha256(text.encode()).hexdigest()
