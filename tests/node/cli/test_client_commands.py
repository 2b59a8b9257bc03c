"""Client commands, run against a live exchange as a user would type them."""

from __future__ import annotations

import base64
import io
import json
from collections.abc import Awaitable, Callable
from functools import partial
from pathlib import Path

import msgspec
import pytest
import trio

from consensus.ports import AddMember, Member
from node.cli import main
from node.cli.output import Rows, show
from node.exchange.commands import AdvanceClock, PlaceOrder, RaiseRules, RecordLogin, SetCalendar, SetRoles
from node.exchange.identity.users import LOGIN_FAILURES_FREE
from node.exchange.levels.rules import LEVELS
from node.exchange.types import Role
from node.host.config.loader import load_config
from node.host.security import disk_identity, private_files, secrets
from node.host.security.secrets import Administrator
from node.terms.products import shipped
from qaexchange import Forbidden, SyncClient
from tests.api.conftest import node  # noqa: F401 (a fixture)
from tests.api.exchange import KEYS, PASSWORD_HASH, Node

Type = Callable[..., Awaitable[str]]


class Named(msgspec.Struct):
    username: str


class Keyboard(io.StringIO):
    """Standard input that claims to be a terminal."""

    def isatty(self) -> bool:
        return True


@pytest.fixture
def typed(node: Node, tmp_path: Path, monkeypatch: pytest.MonkeyPatch, capsys: pytest.CaptureFixture[str]) -> Type:  # noqa: F811
    """Return a function that runs a command line, checks its status and output, and returns its stdout."""
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.setenv("COLUMNS", "160")
    monkeypatch.delenv("QAEXCHANGE_TOKEN", raising=False)
    file = tmp_path / "cluster.toml"
    address = node.url.removeprefix("http://")
    file.write_text(f'[cluster]\nid = "t"\n[[nodes]]\nname = "n1"\nraft = "127.0.0.1:1"\napi = "{address}"\n')
    monkeypatch.setenv("QAEXCHANGE_CONFIG", str(file))

    async def type_(
        line: str, *more: str, says: str = "", status: int = 0, piped: str = "", stdin: type = io.StringIO
    ) -> str:
        monkeypatch.setattr("sys.stdin", stdin(piped))
        ended = await trio.to_thread.run_sync(main, [*line.split(), *more])
        out, err = capsys.readouterr()
        assert ended == status, out + err
        assert says in (out if status == 0 else err), out + err
        if status == 1 and stdin is io.StringIO:
            assert err.count("\n") == 1 and err.startswith("qaexchange: "), "one clear line"
        return str(out)

    return type_


async def test_deposit_succeeds_even_if_the_balance_cannot_be_read(
    typed: Type,
    node: Node,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """An error here would make the user deposit again."""
    await typed("user register ada", piped="correct horse\n")
    await typed("login ada", piped="correct horse\n")
    await typed("account open main --cash 10")

    def refuse(*_: object) -> None:
        raise Forbidden("not yours", asked="account")

    monkeypatch.setattr(SyncClient, "account", refuse)
    reported = await typed("account deposit 7 --account ACC_00000001", says="7 deposited into ACC_00000001")
    assert "balance" not in reported


@pytest.mark.integration
async def test_register_trade_and_log_out(typed: Type, node: Node, tmp_path: Path) -> None:  # noqa: F811
    await typed("user register ada", piped="correct horse\n", says="qaexchange login ada")
    await typed("login ada", piped="correct horse\n", says="Logged in as ada (U00000001), Trader")
    (kept,) = (tmp_path / "state" / "qaexchange").iterdir()
    assert kept.stat().st_mode & 0o777 == 0o600 and "horse" not in kept.read_text()
    await typed("account show", status=1, says="`qaexchange account open NAME`")
    await typed("account open main --cash 1000000", says="ACC_00000001")
    await typed("account deposit 1,000.50", says="1,000.5 deposited into ACC_00000001; the balance is now 1,001,000.5")
    await typed("order submit buy 2 cu2701 --price 69990", says="Accepted")
    await typed("order submit buy 2 cu2701", status=1, says="--price PRICE or --market")
    await typed("order submit buy 400 cu2701 -p 70000", status=1, says="INSUFFICIENT_FUNDS")
    await typed("order submit sell 1 cu2701 -p 70100 --dry-run", says="35,000")
    await typed("order modify O0000000001 --price 69980", says="Accepted")
    listed = json.loads(await typed("order list --json"))
    assert [(order["price"], order["volume"]) for order in listed["items"]] == [(69_980, 2)]
    await typed("market book cu2701", says="69,980")
    await typed("order cancel O0000000001 O0000000009", says="ORDER_NOT_FOUND")
    await typed("order list", says="none")
    await typed("order conditional place sell 1 cu2701 below 69000", says="PENDING")
    await typed("order conditional modify C0000000001 --lots 2", status=1, says="RULES_NOT_RAISED")
    await node.apply(*(RaiseRules(rules.level) for rules in LEVELS[1:]))
    await typed("order conditional modify C0000000001 --trigger 68900", says="68,900")
    await typed("order bracket submit buy 1 cu2701 -p 69500 --stop-loss 69000", says="O0000000002")
    await typed("order bracket entry O0000000002 --take-profit 71000 --replace", says="TAKE_PROFIT")
    await typed("order bracket position long cu2701 --stop-loss 69000", status=1, says="no long position")
    await typed("order cancel O0000000002", says="Cancelled")
    await typed("account funds", says="1,001,000.5")
    await typed("account show", says="1,001,000.5")
    await typed("limits", says="pending conditional orders")
    await typed("user list", status=1, says="PERMISSION_DENIED")
    await typed("whoami", says="ada")
    await typed("logout", says="Logged out")
    assert not kept.exists()
    await typed("logout", status=1, says="you are not logged in")


@pytest.mark.integration
async def test_create_list_and_revoke_keys_and_sessions(
    typed: Type,
    node: Node,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    await node.raise_rules()
    await typed("user register ada", piped="correct horse\n")
    await typed("login ada", piped="correct horse\n")
    made = json.loads(await typed("key create desk --scope read --days 30 --from 127.0.0.0/8 --json"))
    listed = await typed("key list", says="desk")
    assert made["key"] not in listed and "127.0.0.0/8" in listed
    await typed("key create desk", status=1, says="BAD_KEY")
    monkeypatch.setenv("QAEXCHANGE_TOKEN", made["key"])
    await typed("whoami", says="ada")
    await typed("account open main", status=1, says="your API key's scopes")
    monkeypatch.delenv("QAEXCHANGE_TOKEN")
    await typed("key revoke desk", says="at log index")
    (session,) = json.loads(await typed("session list --json"))
    assert (session["address"], session["current"]) == ("127.0.0.1", True)
    await typed(f"session revoke {session['session_id']}", says="at log index")
    await typed("whoami", status=1, says="TOKEN_REVOKED")


async def test_legacy_user_name_that_looks_like_an_id_is_ambiguous(
    typed: Type,
    node: Node,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    await node.add_trader("alice")
    await node.add_trader("u00000002")
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(root))
    for written in ("U00000002", "u00000002"):
        await typed(f"user freeze {written}", status=1, says="is both a user id and the name of U00000003")
    await typed("user freeze u00000003", says="at log index")
    assert [user.status for user in node.machine.users.values()] == [0, 0, 1]


@pytest.mark.integration
async def test_administration_commands(
    typed: Type,
    node: Node,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    await node.apply(AdvanceClock())
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    _, hers = await node.add_trader("alice")
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(root))
    await typed("user list", says="alice")
    await typed("user freeze alice --reason holiday", says="at log index")
    assert json.loads(await typed("user show alice --json"))["status_reason"] == "holiday"
    await typed("user roles ALICE Trader Analyst", says="at log index")
    await typed("user roles alice Wizard", status=1, says="Wizard")
    await typed(f"account deposit 5 --for {hers} --remark slip-7", says="at log index")
    await typed(f"account funds --account {hers}", says="slip-7")
    await typed(f"account freeze {hers} --reason check --what full")
    await typed("account all --status frozen", says=hers)
    await typed("market suspend cu2701 --reason news")
    await typed("market resume cu2701")
    await typed("market create SHFE.cu2712 70000", says="SHFE.cu2712")
    await typed("market modify cu2712 -t volume_max=7 -t colour=red", status=1, says="colour")
    await typed("market modify cu2712 -t volume_max=7", says="SHFE.cu2712")
    await typed("market delist cu2712", says="at log index")
    await typed("market instruments", says="SHFE.cu2701")
    await typed("announce", "Holiday", "No trading tomorrow.", says="A0000000001")
    await typed("announcements", says="Holiday")
    await typed("risk summary", says="total accounts")
    await typed("settle --price cu2701=70010", says="settled")
    await typed("settlements", says="next trading day")
    await typed("market holidays", says="No holidays were added")
    calendar = shipped().calendars["SHFE.01"]
    await node.apply(SetCalendar("SHFE.01", "SHFE", calendar.day, calendar.night))
    await typed("market holidays nowhere.csv", status=1, says="nowhere.csv: cannot be read")
    await typed("market holidays", says="SHFE.01: holidays added")
    await typed("market holidays", says="SHFE.01: all of these holidays were already known")
    await typed("market sessions", says="2027-10-07")
    monkeypatch.setenv("QAEXCHANGE_TOKEN", "nonsense")
    await typed("user list", status=1, says="$QAEXCHANGE_TOKEN")


async def test_removing_a_node_prints_key_rotation_commands(
    typed: Type,
    node: Node,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(root))
    await node.replica.change_members(AddMember(Member("n4", "127.0.0.1", 9, "http://127.0.0.1:9", "ab" * 16)))
    reported = await typed("node remove n4", says="The old disk of n4 still holds keys of this cluster")
    assert "jwt.json can sign tokens for any user:\n    qaexchange rotate-keys --force\n" in reported


async def test_keywords_and_instruments_are_case_insensitive(typed: Type, node: Node) -> None:  # noqa: F811
    await typed("user register ada", piped="correct horse\n")
    await typed("login ada", piped="correct horse\n")
    await typed("account open main --cash 1000000")
    for side, other in (("BUY", "Buy"), ("Sell", "SELL")):
        price = 69_000 if side == "BUY" else 71_000
        await typed(f"order submit {side} 1 CU2701 --price {price} --offset open --time gtc", says="Accepted")
        await typed(f"order submit {other} 1 Shfe.cu2701 --price {price}", says="Accepted")
    listed = json.loads(await typed("order list --instrument Cu2701 --json"))["items"]
    assert [order["direction"] for order in listed] == ["SELL", "SELL", "BUY", "BUY"]
    await typed("market klines cu2701 --period 1M", status=2, says="3s, 1m, 5m")  # means a month in other tools
    await typed("order submit up 1 cu2701 --price 5", status=2, says="'buy'")


async def test_permission_errors_suggest_the_as_option(
    typed: Type,
    node: Node,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    await node.apply(AdvanceClock())
    await typed("user register root", piped="a good password\n")
    await node.apply(SetRoles("U00000001", int(Role.ADMIN)))
    await typed("user register ada", piped="correct horse\n")
    await typed("login ada", piped="correct horse\n")
    for command_line in ("user list", "market suspend cu2701", "settle"):
        await typed(command_line, status=1, says="You are ada. Add `--as admin`")
    for command_line in ("backup --to . --node n1", "transfer", "node remove n1"):
        await typed(
            command_line, status=1, says="this command needs an administrator, and ada is not one. Add `--as admin`"
        )
    await typed("user list --as root", piped="a good password\n", says="ada")
    await typed("market suspend cu2701 --as root", piped="a good password\n")
    await typed("whoami", says="ada")
    await typed("user list --as root", piped="a bad password\n", status=1, says="user name or password is wrong")
    await typed("transfer --as ada", piped="correct horse\n", status=1, says="ManageCluster")

    monkeypatch.setattr("node.cli.credentials.ask_password", lambda what: "a good password")
    await typed("node remove n9", piped="root\n", stdin=Keyboard, status=1, says="n9")


async def test_risk_accounts_names_the_owners_and_can_list_the_riskiest_first(
    typed: Type,
    node: Node,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    await node.add_trader("ada")
    root, own = await node.add_trader("root", role=Role.ADMIN)
    _, his = await node.add_trader("bob", cash=100_000)
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(root))
    await node.apply(
        PlaceOrder(own, "SHFE.cu2701", -1, 0, 1, 0, 7_000), PlaceOrder(his, "SHFE.cu2701", 1, 0, 1, 0, 7_000)
    )
    oldest, riskiest = await typed("risk accounts"), await typed("risk accounts --riskiest-first")
    assert oldest.index("ada") < oldest.index("root") < oldest.index("bob")
    assert riskiest.index("bob") < riskiest.index("root") < riskiest.index("ada")


async def test_values_are_not_cut_on_an_80_column_terminal(
    typed: Type,
    node: Node,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    """Piped output keeps all columns."""
    await node.apply(AdvanceClock())
    root, own = await node.add_trader("root", role=Role.ADMIN, cash=139_000_000_000)
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(root))
    await typed(f"order submit buy 2 cu2701 -p 70000 --account {own}")
    await typed(f"order submit sell 1 cu2701 -p 69990 --account {own}")
    await typed("announce", "Holiday", f"No trading tomorrow. {'Sleep well. ' * 20}")
    command_lines = (
        f"order list --all --account {own}",
        "account all",
        "risk accounts",
        "user list",
        "market instruments",
        "announcements",
        f"account funds --account {own}",
        "market book cu2701",
        "whoami",
        "status",
    )
    whole = {command_line: await typed(command_line) for command_line in command_lines if command_line != "status"}
    assert "insert time" in whole[command_lines[0]] and "139,000,000,000" in whole["account all"]
    monkeypatch.setenv("TERM", "dumb")
    monkeypatch.delenv("COLUMNS")
    for command_line in command_lines[:-1]:
        with monkeypatch.context() as terminal:
            terminal.setattr("node.host.terminal.screen._is_terminal", lambda stream: True)
            text = await typed(command_line)
        assert "…" not in text and max(map(len, text.splitlines())) <= 80, text
    assert "70,000" in await typed(command_lines[0])


async def test_followed_book_prints_one_json_value_per_line(
    typed: Type,
    node: Node,  # noqa: F811
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    trader, own = await node.add_trader("ada")
    monkeypatch.setenv("QAEXCHANGE_TOKEN", node.token(trader))
    await typed(f"order submit buy 2 cu2701 -p 69990 --account {own}")
    written: list[bytes] = []

    def write(document: bytes) -> None:
        written.append(document)
        raise KeyboardInterrupt

    monkeypatch.setattr("node.cli.trading.live_book.print_json", write)
    await typed("market book cu2701 --follow --json --depth 3", status=130)
    assert b"\n" not in written[0]
    assert json.loads(written[0])["bids"] == [{"price": 69_990, "volume": 2, "order_count": 1}]


@pytest.mark.integration
async def test_help_and_version_options(typed: Type) -> None:
    assert await typed("-h") == await typed("--help")
    assert await typed("order submit -h", says="--price")
    assert await typed("--version") == await typed("version")


def test_names_that_look_like_markup_are_printed_literally(capsys: pytest.CaptureFixture[str]) -> None:
    """Anyone can register such a name, and it must not break or hide rows in an administrator's list."""
    names = ["[/x]", "[black]eve[/black]", "[link=http://evil]ada[/link]", ":smile:"]
    show(Rows([Named(name) for name in names], len(names)), ["username"])
    show(Named(names[0]))
    shown = capsys.readouterr().out
    assert all(name in shown for name in names) and shown.count(names[0]) == 2


@pytest.mark.integration
async def test_admin_password_is_reset_with_a_nodes_secrets(
    typed: Type,
    node: Node,  # noqa: F811
    tmp_path: Path,
    monkeypatch: pytest.MonkeyPatch,
) -> None:
    file = tmp_path / "cluster.toml"
    file.write_text(file.read_text().replace('id = "t"', f'id = "{node.context.cluster}"'))
    root, _ = await node.add_trader("root", role=Role.ADMIN, cash=0)
    await node.add_trader("alice")
    await node.apply(*[RecordLogin(root, False)] * (LOGIN_FAILURES_FREE + 3))  # enough to trigger a login delay
    reset = partial(typed, "reset-admin-password", piped="a new horse\n")

    await reset("root", status=2, says="as the system user that runs the node")
    config = load_config(file)
    secrets.make(config, Administrator("admin", PASSWORD_HASH))
    await reset("root", status=2, says="holds no node of this cluster (n1)")
    disk_identity.create_founders(config)
    await reset("root", status=1, says="belongs to the running cluster")
    keys = {kid: base64.urlsafe_b64encode(key).decode() for kid, key in KEYS.keys.items()}
    private_files.replace(config.secrets_dir, {"jwt.json": json.dumps({"active": KEYS.active, "keys": keys}).encode()})
    await reset("alice", status=1, says="is not an administrator")
    await reset(status=1, says="USER_NOT_FOUND")  # the default user is `admin`

    old = node.token(root)
    await reset("ROOT", says="root has a new password")
    await typed("user list", says="alice")  # the reset also logs in
    await typed("login root", piped="a lost horse\n", status=1, says="`qaexchange reset-admin-password`")
    await typed("login root", piped="a new horse\n", says="Logged in as root")
    monkeypatch.setenv("QAEXCHANGE_TOKEN", old)
    await typed("user list", status=1, says="TOKEN_REVOKED")
    monkeypatch.delenv("QAEXCHANGE_TOKEN")
    found = json.loads(await typed("query", "SELECT action, subject, detail, origin FROM audit", "--json"))
    assert ["password recovery", root, "with the secrets of node n1", "127.0.0.1"] in found["data"]
