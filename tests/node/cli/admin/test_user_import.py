"""`qaexchange user import` validates the whole table first, and is idempotent."""

from __future__ import annotations

import csv
import io
import json
import os
from hashlib import blake2b
from pathlib import Path

import pytest
import trio

from api.rest.admin import import_batches
from node.cli.admin import import_requests
from node.cli.admin.user_import import write_passwords
from node.exchange.commands import Deposit
from node.exchange.types import FUNDS_FLOWS_KEPT, Role
from qaexchange import SyncClient, Unavailable
from qaexchange.bodies.admin.imports import ROWS_MAX
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import YUAN, Node
from tests.node.cli.test_client_commands import Type, typed  # noqa: F401 (a fixture)

TABLE = """用户名,角色,手机,账户,资金
张三,交易员,138 0013 8000,main,"1,000,000"
张三,,,套利,500
007,Analyst,,,
"""


class Lines(io.StringIO):
    """Standard input that lets `typed` accept an error of several lines."""


@pytest.fixture
async def table(typed: Type, node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> Path:  # noqa: F811
    """A user table, with an administrator logged in."""
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(root))
    return write(tmp_path, TABLE, "gbk")


def write(directory: Path, text: str, encoding: str = "utf-8") -> Path:
    path = directory / "people.csv"
    path.write_text(text, encoding)
    return path


def money(node: Node) -> dict[str, int]:  # noqa: F811
    """Return the balances of the imported accounts, in yuan."""
    accounts = [account for account in node.machine.accounts.values() if "root" not in account.account_name]
    return {f"{account.user.username}/{account.account_name}": account.balance() // YUAN for account in accounts}


async def test_a_dry_run_shows_the_names_as_they_were_read(typed: Type, table: Path) -> None:  # noqa: F811
    write(table.parent, "用户名,姓名,资金\nliu,刘喆,100\n", "gbk")
    await typed(f"user import {table} --dry-run", says="刘喆")


async def test_import_is_idempotent(typed: Type, node: Node, table: Path) -> None:  # noqa: F811
    before = node.machine.digest()
    reported = json.loads(await typed(f"user import {table} --dry-run --json"))["items"]
    assert [row["new"] for row in reported] == [["user", "account", "money"], ["account", "money"], ["user"]]
    assert node.machine.digest() == before and sorted(path.name for path in table.parent.glob("people*")) == [
        table.name
    ]

    await typed(f"user import {table}", says="ACC_00000003")
    assert money(node) == {"张三/main": 1_000_000, "张三/套利": 500}
    assert node.machine.usernames["007"].roles == Role.ANALYST

    kept = table.with_name("people.passwords.csv")
    assert kept.stat().st_mode & 0o777 == 0o600
    rows = list(csv.reader(io.StringIO(kept.read_text("utf-8-sig"))))
    assert [row[0] for row in rows] == ["username", "张三", "'007"]

    def log_in() -> None:
        with SyncClient([node.url]) as client:
            client.login("张三", rows[1][1])

    await trio.to_thread.run_sync(log_in)

    write(table.parent, TABLE + "eve,,,,7\n")
    reported = json.loads(await typed(f"user import {table} --json"))["items"]
    assert [row["new"] for row in reported] == [[], [], [], ["user", "account", "money"]]
    assert money(node) == {"张三/main": 1_000_000, "张三/套利": 500, "eve/main": 7}
    assert "张三" not in table.with_name("people.passwords-2.csv").read_text("utf-8-sig")


def test_a_second_file_of_passwords_is_said_to_replace_the_first(tmp_path, capsys):
    first = write_passwords(tmp_path / "class.passwords.csv", b"ada,old", named=False)
    assert capsys.readouterr().err == ""
    second = write_passwords(first, b"ada,new", named=False)
    assert f"lists a user of {second.name}, that password does not work" in capsys.readouterr().err


@pytest.mark.parametrize("call", ["import_users", "import_accounts"])
async def test_interrupted_import_resumes(typed, node, table, monkeypatch, call):  # noqa: F811
    send = getattr(SyncClient, call)

    def lose_response(self, rows):
        send.__get__(self, SyncClient)(rows[:1])
        raise Unavailable("gone", asked=call)

    monkeypatch.setattr(SyncClient, call, lose_response)
    await typed(f"user import {table}", status=1, stdin=Lines, says="Stopped at line 2. Run the same command again")
    monkeypatch.setattr(SyncClient, call, send)
    await typed(f"user import {table}")
    assert money(node) == {"张三/main": 1_000_000, "张三/套利": 500} and "007" in node.machine.usernames
    assert not any(user.login_failures or user.places for user in node.machine.users.values())


async def test_a_long_table_is_imported_in_order_when_hashing_is_slow(typed, node, table, monkeypatch):  # noqa: F811
    monkeypatch.setattr(import_batches, "PREPARE_S", 0)
    names = [f"person-{number}" for number in range(ROWS_MAX + 2)]
    write(table.parent, "user,money\n" + "".join(f"{name},{number + 1}\n" for number, name in enumerate(names)))
    reported = json.loads(await typed(f"user import {table} --json"))["items"]
    assert list(money(node).items()) == [(f"{name}/main", number + 1) for number, name in enumerate(names)]
    accounts = [node.machine.accounts[row["account_id"]] for row in reported]
    assert [(account.user.username, account.user.user_id) for account in accounts] == [
        (row["username"], row["user_id"]) for row in reported
    ]


async def test_an_import_of_the_last_release_is_resumed(typed, node, table):  # noqa: F811
    """The keys and the remark are those that 0.19.0 sent."""
    secret = import_requests.key(make=True)

    def key(text, secret=b""):
        return f"table:{blake2b(text.encode(), digest_size=16, key=secret).hexdigest()}"

    def import_as_before():
        with SyncClient([node.url]) as client:
            client.use_token(os.environ["QAEXCHANGE_TOKEN"])
            for name in ("ada", "eve"):
                user = client.create_user(name, "correct horse", request_id=key(f"user\n{name}", secret))
            account = client.open_account("main", user_id=user.user_id, request_id=key("account\neve\nmain"))
            remark = "first deposit, from a table"
            client.deposit_for(account.account_id, 2, remark=remark, request_id=key("money\neve\nmain"))

    await trio.to_thread.run_sync(import_as_before)
    write(table.parent, "user,money\nada,1\neve,2\n")
    reported = json.loads(await typed(f"user import {table} --json"))["items"]
    assert [row["new"] for row in reported] == [["account", "money"], []]
    assert money(node) == {"ada/main": 1, "eve/main": 2}


@pytest.mark.parametrize(
    ("rows", "says"),
    [
        (
            "new,,,,5\nBob,,,,5\n",
            "line 3, username 'Bob': belongs to U00000002, who was not imported from this machine",
        ),
        ("new,,,,5\nb\u043eb,,,,5\n", "line 3, username"),  # a Cyrillic letter
        ("newl,,,,5\nnewI,,,,5\n", "line 3, username 'newI': looks like a name in an earlier row"),
        ("new,,,,5\nnew2,Wizard,,,5\n", "line 3, roles 'Wizard'"),
        ("new,,13800138000,,5\nnew2,,13800138000,,5\n", "line 3, phone '13800138000': already belongs to new"),
    ],
)
async def test_invalid_row_prevents_the_whole_import(
    typed: Type,  # noqa: F811
    node: Node,  # noqa: F811
    table: Path,
    rows: str,
    says: str,
) -> None:
    await node.add_trader("bob")
    write(table.parent, TABLE.splitlines()[0] + "\n" + rows)
    await typed(f"user import {table}", status=1, stdin=Lines, says=says)
    assert len(node.machine.users) == 2 and not table.with_name("people.passwords.csv").exists()


async def test_changed_first_deposit_is_rejected(typed: Type, node: Node, table: Path) -> None:  # noqa: F811
    await typed(f"user import {table}")
    write(table.parent, TABLE.replace("500", "501"))
    await typed(f"user import {table}", status=1, stdin=Lines, says="received 500 as its first deposit")
    assert money(node)["张三/套利"] == 500


async def test_import_needs_all_permissions(
    typed: Type,  # noqa: F811
    node: Node,  # noqa: F811
    table: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    trader, _ = await node.add_trader("bob")
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(trader))
    await typed(f"user import {table}", status=1, stdin=Lines, says="CreateUser")


async def test_existing_user_is_funded_only_with_the_existing_option(
    typed: Type,  # noqa: F811
    node: Node,  # noqa: F811
    table: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """A user who registered the name first may be a different person."""
    await node.add_trader("张三", cash=0)
    await typed(f"user import {table}", status=1, stdin=Lines, says="add --existing")
    assert money(node) == {"张三/张三's account": 0}
    await typed(f"user import {table} --existing")
    assert money(node) == {"张三/张三's account": 0, "张三/main": 1_000_000, "张三/套利": 500}
    monkeypatch.setenv("XDG_STATE_HOME", str(table.parent / "another machine"))
    before = node.machine.digest()
    reported = json.loads(await typed(f"user import {table} --json"))["items"]
    assert [row["new"] for row in reported] == [[], [], []] and node.machine.digest() == before


async def test_shared_phone_number_is_accepted_under_the_newest_rules(typed: Type, node: Node, table: Path) -> None:  # noqa: F811
    await node.raise_rules()
    write(table.parent, "user,phone,money\nada,13800138000,1\neve,13800138000,2\n")
    for _ in range(2):
        await typed(f"user import {table}")
        assert money(node) == {"ada/main": 1, "eve/main": 2}


async def test_a_busy_account_does_not_show_that_its_user_was_imported(typed, node, table, monkeypatch):  # noqa: F811
    _, account_id = await node.add_trader("ada", cash=0)
    await node.apply(*[Deposit(account_id, YUAN)] * FUNDS_FLOWS_KEPT)
    write(table.parent, "user,account,money\nada,ada's account,5\nada,second,7\n")
    await typed(f"user import {table}", status=1, stdin=Lines, says="who was not imported from this machine")
    assert money(node) == {"ada/ada's account": FUNDS_FLOWS_KEPT}
    messages = []
    monkeypatch.setattr("node.cli.admin.user_import.say", lambda text, err: messages.append(text))
    await typed(f"user import {table} --existing")
    assert f"line 2: {account_id} has too many transactions to find a first deposit, so it gets none" in messages
    assert money(node) == {"ada/ada's account": FUNDS_FLOWS_KEPT, "ada/second": 7}
