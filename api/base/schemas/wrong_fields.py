"""Names all missing and unknown fields of a request body. msgspec stops at the first one."""

from __future__ import annotations

from itertools import islice
from typing import Any, Final

import msgspec

NAMES_MAX: Final = 50  # of unknown fields
NAME_CHARS_MAX: Final = 64


def describe(kind: Any, body: Any) -> tuple[str, str] | None:
    """Return an English and a Chinese text if a decoded body has several missing or unknown top-level fields.

    Released clients search the message for msgspec's words, such as "unknown field `request_id`", so the text
    avoids them.
    """
    if not (isinstance(body, dict) and isinstance(kind, type) and issubclass(kind, msgspec.Struct)):
        return None
    fields = msgspec.structs.fields(kind)
    valid = [field.encode_name for field in fields]
    missing = [field.encode_name for field in fields if field.required and field.encode_name not in body]
    optional = {field.encode_name for field in fields if field.default is None}
    if {"account_id", "user_id"} <= optional - body.keys():  # such a request needs one of the two
        missing.insert(0, "account_id")
    unknown = []
    if kind.__struct_config__.forbid_unknown_fields:
        unknown = list(islice((name for name in body if name not in valid), NAMES_MAX + 1))
    if len(missing) + len(unknown) < 2:
        return None
    quoted = [repr(name[:NAME_CHARS_MAX]) for name in unknown[:NAMES_MAX]]
    if len(unknown) > NAMES_MAX:
        quoted.append("…")
    english, chinese = [], []
    for names, title, chinese_title in (
        (missing, "missing fields", "缺少字段"),
        (quoted, "unknown fields", "不支持字段"),
        (valid, "valid fields", "可用字段"),
    ):
        if names:
            english.append(f"{title}: {', '.join(names)}")
            chinese.append(f"{chinese_title} {', '.join(names)}")
    return "; ".join(english), "；".join(chinese)
