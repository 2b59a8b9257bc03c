"""Parses FIX Logon messages, and defines the TargetCompID values that select a trading or drop copy session."""

from __future__ import annotations

from typing import Final, NamedTuple

from api.fix.messages import InvalidMessage, Message, Reason
from api.socket_backend.fix.streams import Scope, Stream

EXCHANGE_ID: Final = "QAEXCHANGE"
SCOPES: Final = {  # by TargetCompID
    EXCHANGE_ID: Scope.OWN,
    f"{EXCHANGE_ID}-COPY": Scope.USER,
    f"{EXCHANGE_ID}-COPY-ALL": Scope.EXCHANGE,
}
COMP_ID_MAX: Final = 32
HEARTBEAT_S_MAX: Final = 300
CLOCK_SKEW_S_MAX: Final = 120  # allowed difference between SendingTime and our clock
NEW_DAY_ATTEMPTS: Final = 100
DAY_S: Final = 86_400
SEQUENCE_MAX: Final = 2**53
CANCEL_ON_DISCONNECT_TAG: Final = "9001"
GRACE_MS_MAX: Final = 24 * 3_600_000


class Logon(NamedTuple):
    """The contents of a valid Logon message."""

    client_id: str  # its SenderCompID
    exchange_id: str  # its TargetCompID
    scope: Scope
    number: int  # its MsgSeqNum
    sent_s: int  # its SendingTime
    heartbeat_s: int
    reset: bool
    username: str
    password: str
    grace_ms: int | None  # for cancel on disconnect; None keeps the setting
    next_expected: int = 0  # its NextExpectedMsgSeqNum, if any

    @property
    def name(self) -> str:
        """The FIX session's name, built from its two CompIDs. It is unique among the user's sessions."""
        return f"fix:{self.exchange_id}:{self.client_id}"

    def starts_new_day(self, stream: Stream) -> bool:
        """Return True if a day has started since the session's last reset, so the client may have restarted at 1."""
        return day_start(self.sent_s) > stream.began_ns // 10**9


def day_start(time_s: int) -> int:
    """Return the latest start of a session day up to a time: 12:00 UTC, or 00:00 UTC as in the settings of 0.10.0."""
    return time_s - time_s % (DAY_S // 2)


def check_sending_time(message: Message, now_ns: int) -> None:
    """Raise InvalidMessage if SendingTime is malformed or too far from the exchange's clock."""
    skew_s = abs(message.seconds("52") - now_ns // 10**9)
    if skew_s > CLOCK_SKEW_S_MAX:
        text = f"SendingTime (52) is {skew_s} s off the exchange's UTC clock; the limit is {CLOCK_SKEW_S_MAX} s"
        raise InvalidMessage(Reason.SENDING_TIME, "52", text)


def read_logon(message: Message, now_ns: int, *, needs_password: bool = True) -> Logon:
    """Validate a FIX Logon message and return its contents. Raises InvalidMessage."""
    if message.problem is not None:
        raise message.problem
    check_sending_time(message, now_ns)
    client_id, number, reset = message.identifier("49"), message.number("34"), message.flag("141")
    grace_ms = message.number(CANCEL_ON_DISCONNECT_TAG) if CANCEL_ON_DISCONNECT_TAG in message else None
    scope, heartbeat_s = message.choice("56", SCOPES), message.number("108")
    next_expected = message.number("789") if "789" in message else 0
    for tag, wrong, rule in (
        ("49", len(client_id) > COMP_ID_MAX or " " in client_id, f"at most {COMP_ID_MAX} characters without spaces"),
        ("98", message["98"] != "0", "0; use TLS for encryption"),
        ("108", not 1 <= heartbeat_s <= HEARTBEAT_S_MAX, f"1 to {HEARTBEAT_S_MAX} seconds"),
        ("34", reset and number != 1, "1 with ResetSeqNumFlag (141)"),
        ("34", not 1 <= number <= SEQUENCE_MAX, f"1 to {SEQUENCE_MAX}"),
        ("789", "789" in message and not 1 <= next_expected <= SEQUENCE_MAX, f"1 to {SEQUENCE_MAX}"),
        (CANCEL_ON_DISCONNECT_TAG, (grace_ms or 0) > GRACE_MS_MAX, f"at most {GRACE_MS_MAX} ms"),
        (CANCEL_ON_DISCONNECT_TAG, bool(grace_ms and scope), "absent on a drop copy, which is read-only"),
    ):
        if wrong:
            raise InvalidMessage(Reason.WRONG_VALUE, tag, f"tag {tag} is '{message[tag]}'; it must be {rule}")
    if needs_password and "554" not in message:
        raise InvalidMessage(Reason.TAG_MISSING, "554", "send a password or an API key in Password (554)")
    username, password = (message.get(tag, "").encode("latin-1").decode(errors="replace") for tag in ("553", "554"))
    return Logon(
        client_id, message["56"], scope, number, message.seconds("52"), heartbeat_s, reset, username, password,
        grace_ms, 0 if reset else next_expected,
    )  # fmt: skip
