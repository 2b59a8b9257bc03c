"""Clean up pasted API keys, tokens and one-time codes, and keep them out of error messages.

Nodes and the client share this module.
"""

from __future__ import annotations

import re
import unicodedata
from typing import Final

KEY_PREFIX: Final = "qxk_"
KEY_FORM: Final = re.compile(r"qxk_(U[0-9]{8,})_([0-9a-f]{12})_[A-Za-z0-9_-]{32}")

_ZERO_WIDTH: Final = dict.fromkeys(map(ord, "\ufeff\u200b\u200c\u200d\u2060"))  # includes the byte order mark
# Matches API keys, including ones truncated in a message, and JSON Web Tokens.
_SECRET: Final = re.compile(r"(qxk_)U[0-9]{8,}_[\w-]+(?:\[redacted\])?|(eyJ)[\w-]{8,}\.eyJ[\w.-]*", re.ASCII)
_KEY_ID: Final = re.compile(r"qxk_U[0-9]{8,}_([0-9a-f]{12})_")


def trim(secret: str) -> str:
    """Return an API key or token without the white space that files, editors and chat programs put around it.

    >>> trim("\\ufeff abc\\r\\n")
    'abc'
    """
    return (secret if secret.isascii() else secret.translate(_ZERO_WIDTH)).strip()


def trim_if_key(password: str) -> str:
    """Strip white space from `password` only if it is an API key. A real password may begin or end with a space."""
    trimmed = trim(password)
    return trimmed if KEY_FORM.fullmatch(trimmed) else password


def key_id_in(text: str) -> str:
    """Return the id of the API key in a pasted text, or the text itself if it holds no key.

    >>> key_id_in("Bearer qxk_U00000001_0123456789ab_secret"), key_id_in("desk")
    ('0123456789ab', 'desk')
    """
    found = _KEY_ID.search(trim(text))
    return text if found is None else found[1]


def normalize_code(code: str) -> str:
    r"""Convert a one-time code to ASCII and remove white space. Chinese input methods type full-width digits.

    >>> normalize_code("１２３\u00a0456\n")
    '123456'
    """
    return "".join(unicodedata.normalize("NFKC", trim(code)).split())


def redact(message: str) -> str:
    """Hide API keys and tokens in a message. They appear when a user pastes one into the wrong field.

    >>> redact("user name 'qxk_U00000001_0123456789ab_secret'")
    "user name 'qxk_[redacted]'"
    """
    if KEY_PREFIX not in message and "eyJ" not in message:
        return message
    return _SECRET.sub(r"\1\2[redacted]", message)
