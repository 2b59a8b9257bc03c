"""CTP's error numbers, and the one that stands for each of the exchange's errors. The texts are our own."""

from __future__ import annotations

from typing import Final

from api.ctp.records import texts
from qaexchange import BadRequest, ClientError, Forbidden, RateLimited, Unauthenticated, Unavailable

BAD_LOGIN: Final = 3
ALREADY_LOGGED_IN: Final = 5
NOT_LOGGED_IN: Final = 6
FORBIDDEN: Final = 9
NO_ACCOUNT: Final = 13
WRONG_OLD_PASSWORD: Final = 14
BAD_FIELD: Final = 15
NO_INSTRUMENT: Final = 16
REFERENCE_REUSED: Final = 22
BAD_CANCEL_FIELD: Final = 23
NO_ORDER: Final = 25
ORDER_FINISHED: Final = 26
UNSUPPORTED: Final = 27
TOO_FEW_LOTS: Final = 30
NOT_CONFIRMED: Final = 42
TOO_FEW_LOTS_TODAY: Final = 50
TOO_FEW_OLDER_LOTS: Final = 51
NOT_SENT: Final = 78
TRY_AGAIN: Final = 90
FROM_EXCHANGE: Final = 91
NO_BANK: Final = 1002

_BY_CODE: Final = {
    1001: 31,  # funds
    1002: 106,  # position limit
    1007: NO_INSTRUMENT,
    1008: BAD_FIELD,
    2002: 28,  # no right to trade
    2004: 31,
    2005: TOO_FEW_LOTS,
    3001: NO_ORDER,
    3002: ORDER_FINISHED,
    3004: REFERENCE_REUSED,
    3005: TRY_AGAIN,
    3006: NO_ORDER,
    3007: ORDER_FINISHED,
    3008: 53,  # too many conditional orders
    3009: BAD_FIELD,
    3010: TRY_AGAIN,
    4012: 17,  # the contract does not trade
}
_BY_CLASS: Final[dict[type[ClientError], int]] = {
    Unavailable: TRY_AGAIN,
    RateLimited: TRY_AGAIN,
    Unauthenticated: BAD_LOGIN,
    Forbidden: FORBIDDEN,
    BadRequest: BAD_FIELD,
}
# A broker passes these requests on, and the exchange rejects them. CTP reports that through other callbacks.
BY_EXCHANGE: Final = frozenset((1005, 1009, 1010, 1011, 4001, 4004, 4005, 4006, 4007))


class Refusal(Exception):
    """The error that a request is answered with."""

    def __init__(self, number: int, text: str) -> None:
        super().__init__(text)
        self.number = number
        self.text = texts.message("CTP:", text)


def refusal_of(error: ClientError) -> Refusal:
    """Return the reply to a request that failed. CTP cannot say "perhaps", so this raises an error whose request may
    have been executed. That ends the connection, and the program learns the outcome after its next login.
    """
    if error.may_have_run:
        raise error
    number = _BY_CODE.get(error.code) or _BY_CLASS.get(type(error), FROM_EXCHANGE)
    return Refusal(number, error.message_zh or error.message)
