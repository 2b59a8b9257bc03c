"""Finds the contract that a FIX request names. Besides Symbol (55), other fields may select it or contradict it."""

from __future__ import annotations

import re
from collections.abc import Callable
from typing import Final

from api.base.errors import ApiError, Refused
from api.fix.messages import ID_MAX, Message
from api.socket_backend.values import Contract
from node.exchange import rejects

NAMES: Final = {
    "48": "SecurityID",
    "65": "SymbolSfx",
    "100": "ExDestination",
    "200": "MaturityMonthYear",
    "207": "SecurityExchange",
    "231": "ContractMultiplier",
    "541": "MaturityDate",
}
CURRENCY_NAMES: Final = {"15": "Currency", "120": "SettlCurrency"}
TAGS: Final = frozenset((*NAMES, *CURRENCY_NAMES, "167", "454", "461"))  # all that `check` reads
MONTH_TAGS: Final = frozenset(("65", "200", "541"))
CURRENCIES: Final = ("CNY", "RMB")
# Exchanges by their market identifier code (ISO 10383).
EXCHANGES: Final = {"XSGE": "SHFE", "XINE": "INE", "XDCE": "DCE", "XZCE": "CZCE", "CCFX": "CFFEX", "XGFE": "GFEX"}

Resolve = Callable[[str], Contract]  # raises ApiError for an unknown name


def symbol_of(message: Message, resolve: Resolve) -> str:
    """Return the name of the instrument that a message asks for. Raises InvalidMessage or ApiError."""
    symbol = message.identifier("55")
    if TAGS.isdisjoint(message):
        return symbol
    if not symbol[-1].isdigit():  # a product, or an instrument without a delivery month
        month = (message.get("200") or message.get("541", ""))[:6]
        names = [symbol + month[2:], symbol + month[3:]] if month else []  # CZCE writes one digit of the year
        product = resolve(symbol).instrument_id.rstrip("0123456789")
        for name in (*names, message.get("48", ""), *_alternative_ids(message)):
            found = _find(name, resolve)
            if found is not None and found.instrument_id.rstrip("0123456789") == product:
                symbol = found.instrument_id
                break
    check(message, resolve(symbol), resolve)
    return symbol


def cancel_scope(message: Message, resolve: Resolve) -> str:
    """Return the contract that a mass cancel names, or its product code if no field names a month."""
    contract = contract_of(message, resolve)
    ids = (message.get("48", ""), *_alternative_ids(message))
    has_month_id = any(name[-1:].isdigit() and _find(name, resolve) is not None for name in ids)
    return contract.instrument_id if has_month_id or not MONTH_TAGS.isdisjoint(message) else message["55"]


def contract_of(message: Message, resolve: Resolve) -> Contract:
    """Return the contract that a message asks for. Raises InvalidMessage or ApiError."""
    return resolve(symbol_of(message, resolve))


def check(message: Message, contract: Contract, resolve: Resolve) -> None:
    """Raise ApiError if a field of the message names something other than `contract`.

    An id or a SecurityExchange that means nothing here, such as the client's own code, contradicts nothing.
    """
    _check_kind(message, contract)
    digits = contract.code[len(contract.code.rstrip("0123456789")) :]
    month, expiry = message.get("200", ""), str(contract.terms.expiry_day)
    agrees = {
        "48": not _contradicts(message.get("48", ""), contract, resolve),
        "65": bool(digits) and message.get("65", "").endswith(digits),
        "100": _may_be_exchange(message.get("100", ""), contract),
        "200": month == expiry or (len(month) == len("YYYYMM") and bool(digits) and month.endswith(digits)),
        "207": _may_be_exchange(message.get("207", ""), contract),
        "231": re.fullmatch(rf"0*({contract.terms.volume_multiple})?(\.0*)?", message.get("231", "")),
        "541": message.get("541") == expiry,
    }
    for tag, name in NAMES.items():
        if tag in message and not agrees[tag]:
            raise _mismatch(f"{name} ({tag})", message[tag], contract)
    for name in _alternative_ids(message):
        if _contradicts(name, contract, resolve):
            raise _mismatch("SecurityAltID (455)", name, contract)


def _may_be_exchange(name: str, contract: Contract) -> bool:
    exchange = EXCHANGES.get(name, name)
    return exchange == contract.exchange or exchange not in EXCHANGES.values()


def _alternative_ids(message: Message) -> list[str]:
    return [entry["455"] for entry in message.groups.get("454", ())]


def _contradicts(name: str, contract: Contract, resolve: Resolve) -> bool:
    """Return True if an id names another contract or another product."""
    found = _find(name, resolve)
    if found is None:
        return False
    month = "" if name[-1].isdigit() else "0123456789"  # a product code fits every month
    return found.instrument_id.rstrip(month) != contract.instrument_id.rstrip(month)


def _mismatch(field: str, value: str, contract: Contract) -> ApiError:
    detail = f"{field} is '{value[:ID_MAX]}', which does not match {contract.instrument_id}"
    return Refused(rejects.INSTRUMENT_NOT_FOUND, detail)


def _check_kind(message: Message, contract: Contract) -> None:
    """Raise ApiError unless the currencies, SecurityType and CFICode (ISO 10962) fit the contract.

    An instrument outside China's futures exchanges may stand for a foreign stock, whose currency is not known here.
    """
    chinese = contract.exchange in EXCHANGES.values()
    for tag, name in CURRENCY_NAMES.items():
        if chinese and (currency := message.get(tag, "CNY")) not in CURRENCIES:
            detail = (
                f"{name} ({tag}) is '{currency[:ID_MAX]}'; use {' or '.join(CURRENCIES)} for {contract.instrument_id}"
            )
            raise Refused(rejects.BAD_ORDER_PARAMETERS, detail)
    if chinese and message.get("167") == "CS":
        raise Refused(rejects.BAD_ORDER_PARAMETERS, f"SecurityType (167) is 'CS'; use FUT for {contract.instrument_id}")
    code = message.get("461", "F")
    if code.strip("X") and not code.startswith("F" if chinese else ("F", "E")):  # X means unspecified
        detail = f"CFICode (461) is '{code[:ID_MAX]}'; use a future's code, such as FXXXXX"
        raise Refused(rejects.BAD_ORDER_PARAMETERS, detail)


def _find(name: str, resolve: Resolve) -> Contract | None:
    try:
        return resolve(name) if 0 < len(name) <= ID_MAX else None
    except ApiError:
        return None
