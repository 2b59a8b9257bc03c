"""The test clients of a chaos run: their setup, and the loop in which each sends its planned requests.

async with Workload(urls, history, seed=7) as workload:      # creates users, accounts and funds
    async with trio.open_nursery() as nursery:
        nursery.start_soon(workload.run)
        ...                                                  # faults
        await workload.acknowledged_after(history.now())
        nursery.cancel_scope.cancel()
    await workload.collect()                                 # reads the final state
"""

from __future__ import annotations

import random
import ssl
from collections import deque
from collections.abc import AsyncIterator, Iterator, Mapping, Sequence
from contextlib import AsyncExitStack, asynccontextmanager
from dataclasses import dataclass, field
from decimal import Decimal
from itertools import islice
from string import digits
from types import TracebackType
from typing import Any, Final, Literal, Self

import trio

from chaos.records.history import READER, RUN_ENDED, Held, History, Holding, acknowledged
from chaos.workload import plan
from chaos.workload.diff_socket import DiffSocket, in_diff
from chaos.workload.driver import PAUSE_S, Driver, Result
from chaos.workload.fix_socket import FixSocket
from chaos.workload.plain_http import OneNode, PlainHttp
from chaos.workload.plain_socket import PlainSocket
from chaos.workload.plan import Intent, Listed
from chaos.workload.python_client import ClientRest, ClientSocket, client
from chaos.workload.revoker import Revoker
from node.host.runtime import entropy
from qaexchange import TrioClient
from qaexchange.websocket.packing import RECORDS_MIN

DriverKind = Literal[
    "our socket", "plain http", "plain socket", "our rest", "diff socket", "fix socket", "packed socket"
]

TIMEOUT_S: Final = 10.0  # per request including retries; far above any acceptable failover
DRAIN_S: Final = 6.0  # wait for the last events; the checkers count one as lost after 5 s
PROBE_INTERVAL_S: Final = 0.1  # between linearizable reads sent to each node
SETUP_TIMEOUT_S: Final = 60.0  # a node hashes one password at a time, and each takes 0.5 s of CPU
FUNDS: Final = Decimal(1_000_000_000)
SHARED_FUNDS: Final = Decimal(1_000)  # small, so that some withdrawals are rejected
INSTRUMENTS: Final = 3
LATENCIES_KEPT: Final = 10_000
PAGE_SIZE: Final = 200
_WAYS: Final[tuple[DriverKind, ...]] = ("our socket", "plain http", "plain socket", "our rest", "diff socket")
_SAVING: Final[tuple[DriverKind, ...]] = ("plain http", "our rest", "plain http")


@dataclass(frozen=True)
class Size:
    """The number of test clients in a chaos run, and how much they send.

    `operations` is the number of requests per trader, or 0 to run until cancelled. `batch` is the number of orders per
    `submit_many`; above 1, traders send only batches, through the Python client's WebSocket. `pause_s` is the pause
    between a client's requests. `savers` is the number of clients that deposit to and withdraw from one shared account
    that never trades. `packed` adds a trader that uses MessagePack, packed orders and sequenced keys.
    `source` is the address from which the Python client connects. `probes` keeps a reader on each node.
    `busy` says that others trade on the market too, so the cluster is never idle. `by_admin` has the administrator
    make the savers' deposits, because users may not fund their accounts.
    """

    traders: int = 5
    savers: int = 3
    operations: int = 0
    batch: int = 1
    pause_s: float = 0.005
    packed: bool = False
    source: str | None = None
    probes: bool = True
    busy: bool = False
    by_admin: bool = False

    @classmethod
    def of(cls, commands: int) -> Self:
        """Return workload settings under which the clients send about `commands` commands in total, in batches if there
        are many.
        """
        if commands <= 20_000:
            return cls(operations=-(-commands // cls.traders), pause_s=0.0)
        return cls(operations=-(-commands // (100 * cls.traders)), batch=100, pause_s=0.0)

    def drivers(self, *, has_fix: bool) -> list[DriverKind]:
        """Return each trader's way to connect."""
        ways: list[DriverKind] = [
            "our socket" if self.batch > 1 else _WAYS[number % len(_WAYS)] for number in range(self.traders)
        ]
        if has_fix and self.batch == 1 and self.traders >= len(_WAYS):
            ways.append("fix socket")
        if self.packed:
            ways.append("packed socket")
        return ways


@dataclass
class _Client:
    """One test client, with its account, its connection to the API and the ids of its orders."""

    name: str
    account_id: str
    driver: Driver
    intents: Iterator[Intent]
    other_account: str = ""  # the account of another user
    orders: dict[int, str] = field(default_factory=dict)  # number → order_id
    clerk: Driver | None = None  # makes its deposits, as the administrator


@dataclass
class _Login:
    """One user's credentials, and the clients that use its token."""

    name: str
    password: str
    ours: list[TrioClient] = field(default_factory=list)
    plain: list[PlainHttp | PlainSocket | DiffSocket | FixSocket | OneNode] = field(default_factory=list)


class Workload:
    """The test clients of a chaos run. They trade only through the public API, and record every request and
    response.
    """

    def __init__(
        self,
        urls: Sequence[str],
        history: History,
        *,
        seed: int,
        size: Size | None = None,
        timeout_s: float = TIMEOUT_S,
        trust: ssl.SSLContext | None = None,
        fix: Sequence[tuple[str, int]] = (),
        admin: TrioClient | None = None,
        revokes: bool = False,
    ) -> None:
        """Create the test clients. `trust` is the TLS context for nodes that serve HTTPS. If `fix` lists the nodes' FIX
        addresses, one more client trades over FIX. `admin` creates the users and funds their accounts. With
        `revokes`, one more user revokes keys and logins, and then writes with them.
        """
        self.revoker: Revoker | None = None
        self._revokes = revokes
        self._admin = admin
        self._admin_id = ""
        self._shared_account = ""
        self._fix = fix
        self._urls = list(urls)
        self._history = history
        self._seed = seed
        self._size = size or Size()
        self._timeout_s = timeout_s
        self._trust = trust
        self._open = AsyncExitStack()
        self._clients: list[_Client] = []
        self._accounts: dict[str, TrioClient] = {}  # account_id → a client of its user
        self._logins: dict[TrioClient, _Login] = {}  # by user
        self._done: dict[TrioClient, int] = {}  # user → log index of their latest command
        self._progress = trio.Event()
        self.acknowledged = 0  # acknowledged writes
        self.latencies: deque[tuple[float, float]] = deque(maxlen=LATENCIES_KEPT)  # their starts and seconds
        self._finishing = False
        self._newest_s = -1.0  # start time of the latest acknowledged write

    async def __aenter__(self) -> Self:
        """Create users, accounts and funds. Raises ClientError."""
        try:
            await self._prepare()
        except BaseException:
            await self._open.aclose()
            raise
        return self

    async def __aexit__(
        self, kind: type[BaseException] | None, error: BaseException | None, trace: TracebackType | None
    ) -> None:
        await self._open.aclose()

    async def run(self) -> None:
        """Trade until every trader has finished its operations, or until cancelled if there is no limit."""
        async with trio.open_nursery() as streams:
            for trader in self._clients:
                if isinstance(trader.driver, ClientSocket | PlainSocket | DiffSocket | FixSocket):
                    await streams.start(trader.driver.run)
            if self._size.batch == 1 and self._size.probes:
                for url in self._urls:
                    streams.start_soon(self._probe, url)
            if self.revoker is not None:
                streams.start_soon(self.revoker.run)
            async with trio.open_nursery() as nursery:
                for trader in self._clients:
                    nursery.start_soon(self._trade, trader)
            streams.cancel_scope.cancel()

    def first_trader(self) -> tuple[TrioClient, str]:
        """Return a client of the first trader's user, and that trader's account. Its requests are not recorded."""
        account_id = self._clients[0].account_id
        return self._accounts[account_id], account_id

    def finish(self) -> None:
        """Stop sending requests. `run` returns once the pending ones complete."""
        self._finishing = True

    async def acknowledged_after(self, at_s: float) -> None:
        """Wait until the cluster acknowledges a request that was sent more than `at_s` seconds into the run. The caller
        must set a timeout.
        """
        while self._newest_s <= at_s:
            await self._progress.wait()

    @asynccontextmanager
    async def losing_tokens(self) -> AsyncIterator[None]:
        """Wrap an operation that may invalidate all access tokens, such as removing the node that signed them.

        The Python client logs in again by itself; the other test clients are given a new token afterwards. Raises
        ClientError.
        """
        for login in self._logins.values():
            for own in login.ours:
                await own.login(login.name, login.password)
        yield
        for user, login in self._logins.items():
            token = (await user.login(login.name, login.password)).token
            for driver in login.plain:
                driver.use_token(token)

    async def cancel_orders(self) -> bool:
        """Cancel the test clients' live orders, so that other traders cannot fill them. Return True on success."""
        is_done = True
        for account_id, user in self._accounts.items():
            if account_id == self._shared_account:
                continue  # it has no orders, and the linearizability search leaves out any account that trades
            arguments = {"account_id": account_id}
            owner = f"owner of {account_id}"
            told = await self._ask(owner, ClientRest(user), "cancel_all", arguments, Intent("cancel_all"))
            is_done &= told["outcome"] == "ok"
        return is_done

    async def collect(self) -> None:
        """Record the traders' final accounts, positions, orders and trades. Call this once the cluster is idle."""
        for account_id, owner_client in self._accounts.items():
            account = await owner_client.account(account_id)
            self._hold("account", account_id, [account])
            self._hold("positions", account_id, await owner_client.positions(account_id))
            for page in range(1, 1_000_000):
                orders = await owner_client.orders(account_id, page=page, page_size=PAGE_SIZE)
                self._hold("orders", account_id, orders.items)
                if page * PAGE_SIZE >= orders.total:
                    break
            self._hold("trades", account_id, await _trades(owner_client, account_id))

    def _hold(self, what: Holding, account_id: str, items: Sequence[Any]) -> None:
        self._history.write(Held(self._history.now(), what, account_id, items, self._size.busy))

    # ------------------------------------------------------------ setup

    async def _prepare(self) -> None:
        """Create two trading users with several accounts each, and one shared account that only deposits and
        withdraws.
        """
        size = self._size
        if self._admin is not None:
            self._admin_id = (await self._admin.me()).user_id
        run = entropy.random_bytes(4).hex()
        users = [await self._user(f"chaos-{run}-{number}") for number in range(min(2, size.traders))]
        market = await _market(users[0])
        if len(users) == 1:
            await self._quote(await self._user(f"chaos-{run}-1"), market)
        for number, way in enumerate(size.drivers(has_fix=bool(self._fix))):
            name = f"trader {number} ({way})"
            user = users[number % len(users)]
            account_id = await self._account(user, name, FUNDS)
            weights = _weights(way, size)
            batch = RECORDS_MIN if way == "packed socket" else size.batch if size.batch > 1 else 5
            intents = plan.draw(f"{self._seed}/{number}", market, weights, batch)
            if way == "packed socket":
                intents = plan.packed(intents, market)
            await self._add(name, way, user, account_id, intents, market)
        if size.savers:
            shared = await self._account(users[0], "savers", SHARED_FUNDS)
            self._shared_account = shared
            for number in range(size.savers):
                way = _SAVING[number % len(_SAVING)]
                intents = plan.draw(f"{self._seed}/saver {number}", market, plan.WITH_MONEY)
                name = f"saver {number} ({way})"
                await self._add(name, way, users[0], shared, _renamed(intents, number), market)
                if size.by_admin:
                    self._clients[-1].clerk = await self._clerk(name)
        for one in self._clients:
            others = [held for held, user in self._accounts.items() if user is not self._accounts[one.account_id]]
            one.other_account = others[0] if others else ""
        if self._revokes:
            user = await self._user(f"chaos-{run}-revoker")
            self.revoker = Revoker(user, self._logins[user].password, self._urls, self._history, self._trust)
            await self.revoker.prepare()

    async def _user(self, name: str) -> TrioClient:
        made = await self._open.enter_async_context(
            TrioClient(
                self._urls,
                timeout_s=SETUP_TIMEOUT_S,
                attempt_timeout_s=SETUP_TIMEOUT_S,
                ssl_context=self._trust,
                local_address=self._size.source,
            )
        )
        password = entropy.random_password()
        if self._admin is None:
            await made.register(name, password)
        else:
            await self._admin.create_user(name, password, ["Trader"])
        await made.login(name, password)
        self._logins[made] = _Login(name, password)
        return made

    async def _clerk(self, name: str) -> Driver:
        """Return a client of the administrator with the timeouts of the other test clients."""
        assert self._admin is not None and self._admin.token is not None
        rng = random.Random(f"{self._seed}/clerk of {name}")  # noqa: S311 (where to ask first, not a secret)
        admin_client = client(self._urls, self._admin.token, rng, self._timeout_s, self._trust, self._size.source)
        return ClientRest(await self._open.enter_async_context(admin_client))

    async def _account(self, user: TrioClient, name: str, funds: Decimal) -> str:
        """Open and fund an account, recording the deposit for the checkers."""
        opened = await user.open_account(name)
        self._accounts[opened.account_id] = user
        arguments = {"account_id": opened.account_id, "amount": funds, "request_id": "funds"}
        if self._admin is not None:
            arguments["by"] = self._admin_id
        await self._ask("clerk", ClientRest(self._admin or user), "deposit", arguments, Intent("deposit"))
        return opened.account_id

    async def _quote(self, user: TrioClient, market: Sequence[Listed]) -> None:
        """Place resting orders for a lone trader to fill, because a run without a trade is invalid."""
        account_id = await self._account(user, "counterparty", FUNDS)
        for one in market:
            for direction, price in (("BUY", one.price - one.tick), ("SELL", one.price)):
                order = {
                    "account_id": account_id, "instrument_id": one.instrument_id, "direction": direction,
                    "offset": "OPEN", "volume": plan.LOTS_MAX, "price": price,
                    "client_order_id": f"{direction}-{one.instrument_id}",
                }  # fmt: skip
                await self._ask("counterparty", ClientRest(user), "submit", order, Intent("submit"))

    async def _add(
        self,
        name: str,
        way: DriverKind,
        user: TrioClient,
        account_id: str,
        intents: Iterator[Intent],
        market: Sequence[Listed],
    ) -> None:
        token = user.session.token
        assert token is not None
        rng = random.Random(f"{self._seed}/{name}")  # noqa: S311 (where to ask first, not a secret)
        driver: Driver
        if way == "plain http":
            driver = await self._open.enter_async_context(
                PlainHttp(self._urls, token, rng, self._timeout_s, self._trust)
            )
        elif way == "plain socket":
            followed = [instrument.instrument_id for instrument in market]
            driver = PlainSocket(
                self._urls, token, self._history, name, self._timeout_s, market=followed, trust=self._trust
            )
        elif way == "fix socket":
            trust = self._trust if self._urls[0].startswith("https") else None
            driver = FixSocket(self._fix, token, self._history, name, self._timeout_s, trust=trust)
        elif way == "diff socket":
            user_name = user.session.user_id
            assert user_name is not None
            driver = DiffSocket(
                self._urls, token, user_name, account_id, self._history, name, self._timeout_s, trust=self._trust
            )
        else:
            own = await self._open.enter_async_context(
                client(self._urls, token, rng, self._timeout_s, self._trust, self._size.source)
            )
            driver = (
                ClientRest(own)
                if way == "our rest"
                else ClientSocket(own, self._history, name, events=self._size.batch == 1, packed=way == "packed socket")
            )
            self._logins[user].ours.append(own)
        if isinstance(driver, PlainHttp | PlainSocket | DiffSocket | FixSocket):
            self._logins[user].plain.append(driver)
        self._clients.append(_Client(name, account_id, driver, intents))

    # ------------------------------------------------------------ trading

    async def _trade(self, client: _Client) -> None:
        intents = islice(client.intents, self._size.operations) if self._size.operations else client.intents
        for intent in intents:
            if self._finishing:
                break
            if intent.action == "reconnect":
                self._history.note(f"{client.name} leaves its connection and comes back", is_routine=True)
                await client.driver.reconnect()
                continue
            if isinstance(client.driver, ClientSocket | PlainSocket):
                intent = intent._replace(level="")  # only leaders serve sockets: every read there is linearizable
            elif isinstance(client.driver, DiffSocket):
                intent = in_diff(intent)._replace(level="stale")  # reads use the client's local copy
            elif isinstance(client.driver, FixSocket) and intent.action in ("cancel", "modify"):
                if intent.of not in client.orders:
                    continue
                if intent.action == "modify" and intent.terms.keys() != {"price", "volume"}:
                    continue  # a FIX replace request needs both price and volume
            action, arguments = _request(client, intent)
            driver = client.driver
            if action == "deposit" and client.clerk is not None:
                driver = client.clerk
                arguments["by"] = self._admin_id
            told = await self._ask(client.name, driver, action, arguments, intent)
            if intent.of >= 0 and action in ("submit", "read_by_client_id") and told["outcome"] == "ok":
                client.orders[intent.of] = _field(told["result"], "order_id")
            if told["outcome"] == "ok" and action != "cancel_all":  # cancel_all may find nothing to cancel
                user = self._accounts[client.account_id]
                self._done[user] = max(self._done.get(user, 0), told.get("log_index", 0))
            await trio.sleep(self._size.pause_s)
        if isinstance(client.driver, ClientSocket | PlainSocket) and self._size.batch == 1:
            with trio.move_on_after(DRAIN_S):
                while client.driver.heard < self._done.get(self._accounts[client.account_id], 0):  # noqa: ASYNC110 (once)
                    await trio.sleep(PAUSE_S)

    async def read_once(self, position: int) -> None:
        """Send one linearizable read to the node at this position in the list of URLs, and record the answer."""
        await self._probe(self._urls[position], once=True)

    async def _probe(self, url: str, *, once: bool = False) -> None:
        """Send linearizable reads to one node continuously, whether or not it is the leader."""
        account_id, user = next(reversed(self._accounts.items()))
        token = user.session.token
        assert token is not None
        async with OneNode(url, token, self._timeout_s, self._trust) as driver:
            self._logins[user].plain.append(driver)
            while True:
                intent = Intent("read_account", level="linearizable")
                await self._ask(f"{READER}{url}", driver, "read_account", {"account_id": account_id}, intent)
                if once:
                    return
                await trio.sleep(PROBE_INTERVAL_S)

    async def _ask(
        self, name: str, driver: Driver, action: str, arguments: Mapping[str, Any], intent: Intent
    ) -> Result:
        began_s = self._history.now()
        op = self._history.invoke(name, action, arguments, intent.level)
        told: Result = {"outcome": "unknown", "error": RUN_ENDED}
        try:
            told = await driver.ask(action, arguments, intent.level)
        finally:
            done = self._history.done(op, **told)
        count = 0 if action.startswith("read") else acknowledged(done)
        if count:
            self.acknowledged += count
            self.latencies.append((began_s, done.at_s - began_s))
            self._newest_s = max(self._newest_s, began_s)
            self._progress.set()
            self._progress = trio.Event()
        return told


def _request(client: _Client, intent: Intent) -> tuple[str, dict[str, Any]]:
    """Turn a test client's planned request into an action and its arguments. If it refers to an order whose id is not
    known yet, send a read instead: of the order by its client order id if the transport allows, or else of the account.
    """
    arguments = {"account_id": client.account_id, **intent.terms}
    if intent.action in ("spy", "steal"):
        # With only one user, read the client's own account instead.
        return (
            (intent.action, arguments | {"account_id": client.other_account})
            if client.other_account
            else ("read_account", arguments)
        )
    if intent.action in ("cancel", "modify", "read_order"):
        order_id = client.orders.get(intent.of)
        if order_id is None:
            if isinstance(client.driver, ClientSocket | PlainSocket | DiffSocket):
                return "read_account", {"account_id": client.account_id}
            return "read_by_client_id", {"account_id": client.account_id, "client_order_id": f"o{intent.of}"}
        arguments["order_id"] = order_id
    return intent.action, arguments


def _renamed(intents: Iterator[Intent], number: int) -> Iterator[Intent]:
    """Prefix each request id with the client's number, so that clients that share an account never use the same id."""
    for intent in intents:
        if "request_id" in intent.terms:
            yield intent._replace(terms={**intent.terms, "request_id": f"{number}-{intent.terms['request_id']}"})
        else:
            yield intent


def _weights(way: DriverKind, size: Size) -> dict[str, int]:
    if size.batch > 1:
        return plan.IN_BATCHES
    if way == "fix socket":
        return plan.IN_FIX
    if way == "diff socket":
        return plan.IN_DIFF
    return plan.ON_A_SOCKET if "socket" in way else plan.ON_REST


def _field(result: Any, name: str) -> Any:
    return result[name] if isinstance(result, Mapping) else getattr(result, name)


async def _trades(owner_client: TrioClient, account_id: str) -> list[Any]:
    """Fetch an account's trades from the cluster."""
    trades: list[Any] = []
    for page in range(1, 1_000_000):
        found = await owner_client.trades(account_id, page=page, page_size=PAGE_SIZE)
        trades += found.items
        if page * PAGE_SIZE >= found.total:
            break
    return trades


async def _market(user: TrioClient) -> list[Listed]:
    """Return the first few instruments in continuous trading, of different products if there are enough."""
    listed = [one for one in await user.instruments() if one.phase == "continuous"]
    first = {one.instrument_id.rstrip(digits): one for one in reversed(listed)}
    listed.sort(key=lambda one: first[one.instrument_id.rstrip(digits)] is not one)
    return [
        Listed(one.instrument_id, one.pre_settlement or one.last_price or one.price_tick, one.price_tick)
        for one in listed[:INSTRUMENTS]
    ]
