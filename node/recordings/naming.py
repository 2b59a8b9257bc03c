"""Finds the contract or the day that a file states in its name, in its title, or in parts over several columns."""

from __future__ import annotations

import functools
import re
from collections.abc import Iterable
from datetime import date
from typing import Final

from node.recordings import contracts
from node.recordings.contracts import Symbol
from node.terms.products import shipped

_DATE: Final = re.compile(r"(?<!\d)((?:19|20)\d\d)(?:(\d\d)(\d\d)|[-/._年](\d\d?)[-/._月](\d\d?))(?!\d)")
_MONTH_OR_SERIES: Final = r"\d{1,2}(?:0[1-9]|1[012])|0|000|88|888|889|8888|99|9999|L8|L9"
_LEADING_CODE: Final = re.compile(rf"(?:[A-Za-z]+\.)?[A-Za-z]+(?:{_MONTH_OR_SERIES})(?![A-Za-z0-9])")
_ANY_MONTH: Final = re.compile(r"[A-Za-z]+\d{3,4}(?!\d)")
_MONTH_NUMBER: Final = re.compile(r"(?:20(?=\d{4}))?(\d{1,2}(?:0[1-9]|1[012]))(?:\.0)?")
_OFFICIAL_NAMES: Final = {"聚乙烯": "l", "聚氯乙烯": "v"}  # the product table has their usual names


def stated_day(texts: Iterable[str]) -> int:
    """Return the date in the first of the texts that has any, as YYYYMMDD. Return 0 if it has several, or none has one.

    >>> stated_day(["每日行情表(2024-03-04)", "20240305"]), stated_day(["20240304-20240308"])
    (20240304, 0)
    """
    for text in texts:
        days = set()
        for match in _DATE.finditer(text):
            year, month, day = (int(part) for part in match.groups() if part)
            try:
                days.add(int(f"{date(year, month, day):%Y%m%d}"))
            except ValueError:
                continue
        if days:
            return days.pop() if len(days) == 1 else 0
    return 0


def leading_contract(stem: str) -> Symbol | None:
    """Return the contract with whose code a file's name begins, unless the name is that of an option or a spread.

    >>> leading_contract("rb1510(1分钟)").instrument_id, leading_contract("RB0_2016-02-12").instrument_id
    ('SHFE.rb1510', 'SHFE.rb')
    >>> [leading_contract(stem) for stem in ("m2405-C-3000", "rb2405-rb2410", "rb2405-2410", "M15_bars")]
    [None, None, None, None]
    """
    match = _LEADING_CODE.match(stem)
    if match is None or contracts.is_option(stem):
        return None
    rest = stem[match.end() :]
    if any(map(contracts.is_month, _ANY_MONTH.findall(rest))) or _MONTH_NUMBER.fullmatch(rest[1:]):
        return None
    return contracts.identify(match[0])


def month_code(own: str, product: str, month: str) -> str | None:
    """Return the code of the month that a row's cells for the product and the month name, if they do. `own` is the
    row's code without those cells.

    >>> month_code("", "豆粕", "2405"), month_code("cu_f", "", "202405"), month_code("", "SR405", "")
    ('m2405', 'cu2405', 'SR405')
    """
    for code in (month, product):
        if contracts.is_month(code):
            return code
    number = _MONTH_NUMBER.fullmatch(month)
    if number is None:
        return None
    for name in (product, own):
        symbol = contracts.identify(_codes_by_name().get(name, name.removesuffix("_f")))
        if symbol and symbol.product:
            return symbol.product.product + number[1]
    return None


@functools.cache
def _codes_by_name() -> dict[str, str]:
    return {product.name: product.product for product in shipped().products.values()} | _OFFICIAL_NAMES
