"""Validates a table of users, accounts and first deposits before anything is imported.

A user may have several rows, one for each account. `money` is the first deposit of an account.
"""

from __future__ import annotations

import re
from collections.abc import Iterator
from decimal import Decimal
from pathlib import Path
from typing import Final, cast, get_args

import msgspec

from api.access.identity import email_addresses
from api.access.identity.normalization import canonical_name, normalize_name
from api.operations.tables.numbers import NumberColumn
from api.operations.tables.problems import Unreadable, shortened
from api.operations.tables.reader import Column, Row, Table
from api.operations.tables.text import check_name
from node.cli.spreadsheet import TableError, read_file
from node.exchange.texts import PHONE_DIGITS_MAX, PHONE_DIGITS_MIN, is_email, is_label, is_phone
from node.exchange.types import ACCOUNTS_PER_USER_MAX, MONEY_SCALE, TEXT_MAX, TRANSFER_UNITS_MAX
from qaexchange.admin import Role

ACCOUNT: Final = "main"  # account name for a row that has money but no account
ERRORS_SHOWN_MAX: Final = 50
TITLES: Final = {
    "username": ("username", "user name", "user", "login", "用户名", "用户", "登录名", "用户名称"),
    "roles": ("roles", "role", "角色"),
    "real_name": ("real name", "name", "full name", "姓名", "真实姓名", "客户姓名"),
    "phone": ("phone", "mobile", "telephone", "手机", "手机号", "手机号码", "电话", "联系电话"),
    "email": ("email", "e mail", "mail", "邮箱", "电子邮箱", "电子邮件"),
    "account": ("account", "account name", "账户", "账户名", "账户名称", "帐户", "帐户名称", "资金账户"),
    "money": ("money", "cash", "deposit", "funds", "init cash", "资金", "入金", "入金金额", "初始资金", "金额"),
}
_FALLBACKS: Final = {
    "username": (
        "login name",
        "student id",
        "student number",
        "student no",
        "employee id",
        "学号",
        "學號",
        "工号",
        "登录账号",
    ),
    "roles": ("user role", "用户角色"),
    "real_name": ("student name", "学生姓名", "名字"),
    "phone": ("phone number", "mobile number", "mobile phone", "tel", "电话号码"),
    "email": ("email address", "邮箱地址", "邮件地址"),
    "account": ("帐户名",),
    "money": (
        *("starting balance", "initial balance", "opening balance", "balance", "amount", "initial deposit"),
        *("initial cash", "initial capital", "starting capital", "capital", "初始金额", "起始资金", "期初资金", "本金"),
    ),
}
COLUMNS: Final = {
    name: Column(titles, _FALLBACKS[name], required=name == "username", numeric=name == "money")
    for name, titles in TITLES.items()
}
_ROLES: Final = {
    **{role.lower(): role for role in get_args(Role)},
    **{"管理员": "Admin", "风控员": "RiskManager", "结算员": "Settlement", "交易员": "Trader"},
    **{"分析员": "Analyst", "只读": "ReadOnly"},
}
_SUMS: Final = frozenset(("合计", "总计", "小计", "total", "sum"))
_ROUNDED: Final = re.compile(r"\d(\.\d+)?e\+?\d+", re.IGNORECASE)  # scientific notation, from a narrow column


class CellError(msgspec.Struct, frozen=True):
    """An invalid cell in the import file, with a description of the allowed values."""

    line: int
    field: str
    value: str
    allowed: str

    def __str__(self) -> str:
        return f"line {self.line}, {self.field} {shortened(self.value)!r}: {self.allowed}"


class Account(msgspec.Struct, frozen=True):
    line: int
    name: str
    money: Decimal | None


class ImportUser(msgspec.Struct, frozen=True):
    """One user to import. Omitted fields are empty strings."""

    line: int  # of the user's first row
    username: str
    roles: tuple[Role, ...]
    real_name: str
    phone: str
    email: str
    accounts: tuple[Account, ...]


def read_users(path: Path) -> tuple[list[ImportUser], Table]:
    """Read a user import file. Return its users in order, and the parsed table. Raises TableError listing the invalid
    values.
    """
    table = read_file(path, COLUMNS)
    wrong = [CellError(one.line, one.column or "row", one.value, one.message) for one in table.problems]
    amounts = NumberColumn(table, "money")
    rows: dict[str, list[Row]] = {}
    for row in table.rows:
        wrong += _damaged_names(row)
        name = row.cells.get("username", "")
        if problem := _name_problem(name):
            wrong.append(CellError(row.line, "username", name, problem))
        else:
            rows.setdefault(canonical_name(name), []).append(row)
    found = [_parse_user(own, amounts, wrong) for own in rows.values()]
    raise_errors(path, wrong)
    return found, table


def raise_errors(path: Path, wrong: list[CellError]) -> None:
    """Raise a TableError that lists the invalid cells in `wrong`, if there are any."""
    if not wrong:
        return
    wrong = sorted(wrong, key=lambda one: one.line)
    more = f"\nand {len(wrong) - ERRORS_SHOWN_MAX} more" if len(wrong) > ERRORS_SHOWN_MAX else ""
    message = "\n".join(map(str, wrong[:ERRORS_SHOWN_MAX]))
    count = "one value is" if len(wrong) == 1 else f"{len(wrong)} values are"
    raise TableError(f"{path}: {count} invalid; nothing was imported\n{message}{more}")


def _parse_user(rows: list[Row], amounts: NumberColumn, wrong: list[CellError]) -> ImportUser:
    first = rows[0]
    given: dict[str, str] = {}
    for row in rows:
        for field in ("roles", "real_name", "phone", "email"):
            value = row.cells.get(field, "")
            if value and given.setdefault(field, value) != value:
                wrong.append(
                    CellError(
                        row.line, field, value, f"an earlier row has {given[field]!r} for the same user; use one value"
                    )
                )
    phone = re.sub(r"[\s()\-]", "", given.get("phone", ""))
    if phone and not is_phone(phone):
        allowed = f"must be {PHONE_DIGITS_MIN} to {PHONE_DIGITS_MAX} digits, with an optional leading +"
        if _ROUNDED.search(phone):
            allowed += "; the spreadsheet has rounded it: format the column as text"
        wrong.append(CellError(first.line, "phone", given["phone"], allowed))
    email = given.get("email", "").lower()
    if email and (not is_email(email) or email_addresses.problem(email)):
        wrong.append(CellError(first.line, "email", given["email"], "must be an address like ada@example.com"))
    real_name = given.get("real_name", "")
    if real_name and not is_label(real_name):
        wrong.append(CellError(first.line, "real_name", real_name, f"must be at most {TEXT_MAX} printable characters"))
    return ImportUser(
        line=first.line,
        username=normalize_name(first.cells["username"]),
        roles=_roles(first.line, given.get("roles", "Trader"), wrong),
        real_name=real_name,
        phone=phone,
        email=email,
        accounts=tuple(_accounts(rows, amounts, wrong)),
    )


def _damaged_names(row: Row) -> Iterator[CellError]:
    for field in ("username", "real_name", "account"):
        name = row.cells.get(field, "")
        try:
            check_name(name)
        except Unreadable as error:
            yield CellError(row.line, field, name, str(error))


def _name_problem(name: str) -> str:
    """Return the reason why a user name is invalid, or an empty string."""
    if not name:
        return "every row needs a user name"
    if name.lower() in _SUMS:
        return "looks like a totals row; remove it"
    try:
        name = normalize_name(name)
    except ValueError as error:
        return str(error)
    return "" if is_label(name) else f"must be 1 to {TEXT_MAX} printable characters"


def _roles(line: int, text: str, wrong: list[CellError]) -> tuple[Role, ...]:
    found = []
    for word in filter(None, re.split(r"[,;/、|+\s]+", text)):
        role = _ROLES.get(word.lower())
        if role is None:
            wrong.append(CellError(line, "roles", word, f"must be one or more of {', '.join(get_args(Role))}"))
        else:
            found.append(cast(Role, role))
    return tuple(dict.fromkeys(found))


def _accounts(rows: list[Row], amounts: NumberColumn, wrong: list[CellError]) -> Iterator[Account]:
    lines: dict[str, int] = {}
    for row in rows:
        money = _money(row, amounts, wrong)
        name = row.cells.get("account", ACCOUNT if money is not None else "")
        if not name:
            continue
        if not is_label(name):
            wrong.append(CellError(row.line, "account", name, f"must be 1 to {TEXT_MAX} printable characters"))
        if lines.setdefault(name, row.line) != row.line:
            allowed = f"duplicates the same user's account on line {lines[name]}"
            wrong.append(CellError(row.line, "account", name, allowed))
        if len(lines) > ACCOUNTS_PER_USER_MAX:
            wrong.append(
                CellError(row.line, "account", name, f"a user can have at most {ACCOUNTS_PER_USER_MAX} accounts")
            )
        yield Account(row.line, name, money)


def _money(row: Row, amounts: NumberColumn, wrong: list[CellError]) -> Decimal | None:
    """Return the first deposit in a row of the user import file, or None if the cell is empty, zero or invalid."""
    text = row.cells.get("money", "")
    if not text or text in "-–—":  # the accounting format shows zero as a dash
        return None
    try:
        amount = amounts.read(text)
    except Unreadable as error:
        wrong.append(CellError(row.line, "money", text, error.message))
        return None
    units = amount * MONEY_SCALE
    if units != int(units) or not 0 <= units <= TRANSFER_UNITS_MAX:
        allowed = f"must be more than 0 and at most {TRANSFER_UNITS_MAX // MONEY_SCALE:,}, with at most four decimals"
        wrong.append(CellError(row.line, "money", text, allowed))
        return None
    return amount or None
