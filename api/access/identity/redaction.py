"""Removes API keys and tokens from an audited command before it is proposed.

People paste a leaked key into a reason or a remark. The log cannot be edited afterwards, and it reaches every node,
backup and auditor. A key keeps its user and its id, so that a reader can tell which key was meant.

Orders are not audited, and stay as they are. `storage.queries.redaction` covers the rows that are already stored.
"""

from __future__ import annotations

import re
from typing import Any, Final

from msgspec.structs import replace

from api.base.errors import Malformed
from node.exchange.codec import SECRET_FIELDS, describe_command
from node.exchange.commands import Command
from node.exchange.texts import is_printable

# A key with at least half of its secret, or a signed JSON Web Token.
CREDENTIAL: Final = re.compile(
    r"(qxk_U[0-9]{8,}_[0-9a-f]{12}_)[A-Za-z0-9_-]{16,32}|(eyJ)[A-Za-z0-9_-]{8,200}\.eyJ[A-Za-z0-9_-]+\.[A-Za-z0-9_-]+"
)
# A key's last 40 characters, which CTP programs send as the password. It has no prefix, so only a whole word counts.
# Polars needs the same pattern for JSON text and has no lookaround, so a match includes the characters around the word.
# If the last 32 characters are all hexadecimal, the word is a reference such as CUSTOMER_UUID. Each alternative of
# `_SECRET` has the first other character in another place.
_SECRET: Final = "|".join(f"[0-9A-Fa-f]{{{at}}}[G-Zg-z_-][A-Za-z0-9_-]{{{31 - at}}}" for at in range(32))
CTP_PASSWORD: Final = re.compile(rf"(^|[^A-Za-z0-9_-]|\\[nrt])([0-9a-f]{{7}}_)(?:{_SECRET})($|[^A-Za-z0-9_-])")
# These must match exactly in later requests.
_NAMES: Final = ("request_id", "username")
_KEPT_FIELDS: Final = frozenset({*_NAMES, *SECRET_FIELDS})


def without_credentials(value: Any) -> Any:
    """Redact the keys and tokens in a text or a list of texts. Return any other value as it is.

    >>> without_credentials("leaked: qxk_U00000001_0123456789ab_" + 32 * "x")
    'leaked: qxk_U00000001_0123456789ab_[redacted]'
    """
    if isinstance(value, str):
        value = CREDENTIAL.sub(r"\1\2[redacted]", value)
        for _ in range(2):  # two words may share the character between them
            value = CTP_PASSWORD.sub(r"\1\2[redacted]\3", value)
        return value
    if isinstance(value, list) and value and isinstance(value[0], str):
        return [without_credentials(item) for item in value]
    return value


def check_names(command: Command) -> None:
    """Raise Malformed if a command has a key or a token in a field that cannot be redacted, or if its request id
    has a control character, which exports would pass on.
    """
    for field in _NAMES:
        if CREDENTIAL.search(getattr(command, field, "")):
            raise Malformed(
                f"{field}: must not contain an API key or a token, because it is stored as it is",
                zh=f"{field} 会原样保存，不能包含 API 密钥或令牌",
            )
    request_id = getattr(command, "request_id", "")
    if not is_printable(request_id):
        raise Malformed(
            f"request_id: must not contain control characters, got {request_id!r}",
            zh=f"request_id 不能包含控制字符：{request_id!r}",
        )


def redacted(command: Command) -> Command:
    """Return an audited command without the keys and tokens in its texts."""
    names = [name for name in command.__struct_fields__ if name not in _KEPT_FIELDS]
    return replace(command, **{name: without_credentials(getattr(command, name)) for name in names})


def describe_redacted(raw: bytes) -> tuple[str, dict[str, Any]]:
    """Return a stored command's name and fields for display, without keys and tokens. Raises CodecError."""
    name, fields = describe_command(raw)
    return name, {field: without_credentials(value) for field, value in fields.items()}
