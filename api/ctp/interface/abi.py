"""The slots and records of one CTP class pair: the trader's or the market data's Api and Spi."""

from __future__ import annotations

from functools import cache
from typing import Final

from api.ctp.errors import SetupError
from api.ctp.interface import table
from api.ctp.interface.layout import Layout

SIDES: Final = ("Trader", "Md")
SLOTS: Final = 256  # these three are also in library.c
ROLES_MAX: Final = 15
RECORD_BYTES_MAX: Final = 4096

# The methods that the library handles itself, each with the letter that stands for it in the library's stamp.
_ROLES: Final = {
    "Release": "R",
    "Init": "I",
    "Join": "J",
    "GetTradingDay": "D",
    "RegisterFront": "F",
    "RegisterSpi": "S",
    "SubscribePrivateTopic": "P",
    **dict.fromkeys(("GetFrontInfo", "RegisterNameServer", "RegisterFensUserInfo", "SubscribePublicTopic"), "-"),
}


class Abi:
    """`requests` lists each slot's method and record, and `callbacks` gives each callback's slot and record.

    A record is None if the front does not use it. Raises SetupError if the library cannot serve this version.
    """

    def __init__(self, facts: table.Facts, side: str) -> None:
        api, spi = facts[f"{side}Api"], facts[f"{side}Spi"]
        used = {record for _, record in (*api, *spi) if record} | {"RspInfo"}
        if missing := sorted(record for record in used if not facts.get(record)):
            raise SetupError(f"this is not the CTP futures API: it lacks the records {', '.join(missing)}")
        layouts = {record: Layout(facts[record]) for record in used}
        self.requests = [(name, layouts.get(record)) for name, record in api]
        self.callbacks = {name: (slot, layouts.get(record)) for slot, (name, record) in enumerate(spi)}
        self.info = layouts["RspInfo"]
        self.roles = "".join(_ROLES.get(name, ".") for name, _ in api).rstrip(".")
        if (
            max(len(api), len(spi)) > SLOTS
            or max(layout.size for layout in layouts.values()) > RECORD_BYTES_MAX
            or len(self.roles) > ROLES_MAX
            or not set("RIJDFS") <= set(self.roles)
            or [name for name, _ in spi[:2]] != ["OnFrontConnected", "OnFrontDisconnected"]
        ):
            raise SetupError(f"the library cannot serve this version: its {side} classes differ too much from CTP 6's")


@cache
def abi_of(version: str, side: str) -> Abi:
    """Return the interface of a known version. Raises SetupError."""
    return Abi(table.facts_of(version), side)
