"""Builds JSON merge patches (RFC 7396) between successive states of an object, such as a quote, that DIFF clients keep
a copy of.

A patch is built and encoded once, and then shared by all clients that have the same previous state.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from itertools import count
from typing import Any, Final

import msgspec

from api.base.schemas.encoding import encode

PATCHES_MAX: Final = 64  # cached per state; lagging clients can have many different previous states

_numbers: Final = count(1)
_MISSING: Final = object()


class ObjectState:
    """An immutable version of a JSON object, such as a quote, from which merge patches are computed. Its keys never
    change, and each value is replaced as a whole.
    """

    __slots__ = ("_frames", "_patches", "fields", "number")

    def __init__(self, fields: Mapping[str, Any]) -> None:
        self.fields = fields
        self.number = next(_numbers)
        self._patches: dict[int, msgspec.Raw | None] = {}
        self._frames: dict[int, bytes] = {}

    def patch(self, before: ObjectState | None) -> msgspec.Raw | None:
        """Return the JSON merge patch that turns the earlier state `before` into this one, or None if they are
        equal.
        """
        place = 0 if before is None else before.number
        if place == self.number:
            return None
        if place in self._patches:
            return self._patches[place]
        changed = self.fields if before is None else difference(before.fields, self.fields)
        patch = msgspec.Raw(encode(changed)) if changed else None
        if len(self._patches) < PATCHES_MAX:
            self._patches[place] = patch
        return patch

    def frame(self, before: ObjectState | None, make: Callable[[msgspec.Raw], bytes]) -> bytes | None:
        """Return a WebSocket frame that contains only the patch from the state `before` to this one.

        `make` builds the frame from the patch. The result is cached, so every caller must pass an equivalent function.
        """
        place = 0 if before is None else before.number
        frame = self._frames.get(place)
        if frame is None:
            patch = self.patch(before)
            if patch is None:
                return None
            frame = make(patch)
            if len(self._frames) < PATCHES_MAX:
                self._frames[place] = frame
        return frame


def difference(before: Mapping[str, Any], now: Mapping[str, Any]) -> dict[str, Any]:
    """Return the items of the mapping `now` that are new or have a different value than in `before`.

    >>> difference({"last_price": 70000, "volume": 3}, {"last_price": 70010, "volume": 3})
    {'last_price': 70010}
    """
    return {key: value for key, value in now.items() if before.get(key, _MISSING) != value}
