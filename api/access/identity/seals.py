"""Encryption (sealing) of secrets, with a key that all nodes share.

The log and the backups hold TOTP secrets this way, and a TqSdk ticket holds the secret of its API key. The cipher is
AES-256-GCM. The purpose is authenticated with the data, so a value sealed for one purpose is useless for another. The
key alone cannot log anyone in, but it reveals the API key in a ticket.
"""

from __future__ import annotations

import secrets
from base64 import urlsafe_b64decode, urlsafe_b64encode
from collections.abc import Callable, Mapping
from typing import Final

from cryptography.exceptions import InvalidTag
from cryptography.hazmat.primitives.ciphers.aead import AESGCM

from api.base.errors import SERVICE_UNAVAILABLE, Unavailable

KEY_BYTES: Final = 32
NONCE_BYTES: Final = 12
HOW: Final = "`qaexchange init` creates data/secrets/sealing.json, and every node needs a copy"


class UnsealError(ValueError):
    """An encrypted value cannot be decrypted: it was encrypted for another purpose, or with a key that this node does
    not have.
    """


class Seals:
    """The keys that encrypt secrets in the replicated state, such as TOTP secrets. The `active` key encrypts, and any
    key decrypts.
    """

    def __init__(
        self,
        active: str = "",
        keys: Mapping[str, bytes] | None = None,
        random_bytes: Callable[[int], bytes] = secrets.token_bytes,
    ) -> None:
        self._random_bytes = random_bytes
        self.take(active, keys or {})

    def take(self, active: str, keys: Mapping[str, bytes]) -> None:
        """Replace the encryption keys, after a key rotation."""
        self.active, self.keys = active, dict(keys)

    def seal(self, purpose: str, data: bytes) -> str:
        """Encrypt data, so that it can be decrypted only for the same stated purpose. Raises Unavailable if this node
        has no key.
        """
        key = self.keys.get(self.active)
        if key is None:
            raise Unavailable(
                SERVICE_UNAVAILABLE,
                f"this node has no key for encrypting secrets; {HOW}",
                zh="本节点缺少加密密钥，请联系管理员",
            )
        nonce = self._random_bytes(NONCE_BYTES)
        sealed = AESGCM(key).encrypt(nonce, data, purpose.encode())
        return f"{self.active}.{urlsafe_b64encode(nonce + sealed).decode().rstrip('=')}"

    def open(self, purpose: str, text: str) -> bytes:
        """Decrypt a value that `seal` encrypted. Raises UnsealError."""
        kid, _, sealed = text.partition(".")
        key = self.keys.get(kid)
        if key is None:
            raise UnsealError("the secret is encrypted with a key that this node does not have")
        try:
            data = urlsafe_b64decode(sealed + "=" * (-len(sealed) % 4))
            return AESGCM(key).decrypt(data[:NONCE_BYTES], data[NONCE_BYTES:], purpose.encode())
        except ValueError, InvalidTag:
            raise UnsealError("the secret is damaged or was encrypted for another purpose") from None
