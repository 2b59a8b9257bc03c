"""Decoding of a node's JSON files, with a clear error for files from a later release.

To add a key, give it the type `... | msgspec.UnsetType` and the default UNSET. It is then written only when set, so
existing files stay unchanged. A release rejects a file with an unknown key, because that key may matter. Write `needs`
next to the new key to name the first release that can read the file.
"""

from __future__ import annotations

from typing import Any, Final

import msgspec

from node.host.runtime.text_files import text_of
from storage.release import RELEASE

NEEDS: Final = "needs"


class LaterFile(ValueError):
    """The file was written by a newer release of qaexchange, and this one cannot read it."""


def decode[T: msgspec.Struct](data: bytes, kind: type[T], *, newest: int = 0) -> T:
    """Decode one of a node's JSON files. `newest` is the highest supported format number, if the file type has one.

    Raises LaterFile, or msgspec.DecodeError for any other fault.
    """
    try:
        text = text_of(data)
    except ValueError as error:
        raise msgspec.DecodeError(str(error)) from None
    try:
        return msgspec.json.decode(text, type=kind)
    except msgspec.ValidationError:
        document = msgspec.json.decode(text)
        if isinstance(document, dict) and (what := _later(document, kind, newest)):
            needed = document.get(NEEDS)
            which = f"release {needed} of qaexchange or a later one" if needed else "a later release of qaexchange"
            raise LaterFile(f"{what}; {which} is needed, this is {RELEASE}") from None
        raise


def _later[T: msgspec.Struct](document: dict[str, Any], kind: type[T], newest: int) -> str:
    """Describe the format number or keys of a JSON file that this release does not know. Return an empty string if
    there are none.
    """
    found = document.get("format")
    if newest and isinstance(found, int) and found > newest:
        return f"format {found}, where format {newest} is known"
    unknown = sorted(document.keys() - {*kind.__struct_fields__, NEEDS})
    if not unknown:
        return ""
    return f"unknown {'keys' if len(unknown) > 1 else 'key'} {', '.join(unknown)}"
