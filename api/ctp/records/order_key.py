"""The `client_order_id` of an order that a CTP program placed."""

from __future__ import annotations

import re
from typing import Final, NamedTuple

from api.ctp.interface.layout import Row

FRONT_ID: Final = 1  # of every front; orders from other protocols have 0
TERMS: Final = (
    "OrderPriceType", "TimeCondition", "VolumeCondition", "CombOffsetFlag", "CombHedgeFlag", "ContingentCondition"
)  # fmt: skip
_FORM: Final = re.compile(r"ctp:(\d{1,10}):(\d{1,10}):(\w{6}):(-?\d{1,10}):([ -~]{1,12}):(?:~\d+)?", re.ASCII)


class OrderKey(NamedTuple):
    """It holds everything that CTP must echo, so any front can rebuild the order's record from the exchange's."""

    session: int
    serial: int  # of the request, as the library counts them
    terms: str  # a character for each of `TERMS`
    request_id: int
    reference: str

    def __str__(self) -> str:
        return f"ctp:{self.session}:{self.serial}:{self.terms}:{self.request_id}:{self.reference}:"

    @classmethod
    def parse(cls, client_order_id: str) -> OrderKey | None:
        """Return the key, or None for an order from another protocol."""
        found = _FORM.fullmatch(client_order_id)
        if found is None:
            return None
        key = cls(int(found[1]), int(found[2]), found[3], int(found[4]), found[5])
        return key if max(key.session, key.serial, abs(key.request_id + 0.5)) < 2**31 else None

    @property
    def name(self) -> tuple[int, str]:
        """The SessionID and OrderRef by which a program cancels the order."""
        return self.session, self.reference.strip()

    def row(self) -> Row:
        return dict(
            zip(TERMS, self.terms, strict=True),
            FrontID=FRONT_ID if self.session else 0,
            SessionID=self.session,
            OrderRef=self.reference,
            RequestID=self.request_id,
        )
