"""A scenario in which one user takes as much as every limit allows, while the others trade as usual."""

from __future__ import annotations

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import replace
from functools import partial
from typing import Any, Final

import msgspec
import trio

from api.socket_backend.fix.streams import USER_SESSIONS_MAX
from chaos.checkers import greedy as judged
from chaos.context import PROGRESS_TIMEOUT_S, ScenarioContext
from chaos.faults import NotInjected
from chaos.load import flood, greedy, greedy_fix
from chaos.records.history import Greed, GreedPhase, Served, Taken
from chaos.scenarios.overload import FEW_REQUESTS, FUNDS, leader, register_trader
from chaos.scenarios.scenario import Scenario
from node.host.runtime import entropy
from node.host.security.secrets import ADMIN_USERNAME
from qaexchange import ClientError, ConditionalEvent, NewOrder, OrderEvent, TrioClient

GREED_S: Final = 60.0
WITHOUT_S: Final = 10.0
LIVE_ORDERS: Final = 200  # per account, in a smoke run
FIX_SESSIONS: Final = 5  # in a smoke run, where they share 20 sockets with the WebSockets
SMOKE: Final = {
    # Limits low enough for a slow machine to reach.
    "api": {"user_sockets_max": 20, "orders_per_second": 1_000},
    # An election is a violation here, and a busy machine can stall a node for longer than the default 0.3 s.
    "raft": {"election_min_ms": 3_000, "election_max_ms": 5_000, "submit_timeout_ms": 5_000},
}


class Unserved(Exception):
    """An ordinary user's request failed while one user was trying to exhaust every limit.

    The failure is already recorded in the run's history.
    """


async def a_greedy_user(stage: ScenarioContext, seconds: float = GREED_S) -> None:
    """Check that one user who tries to exhaust every limit cannot deny service to the others.

    The others first trade alone, as a baseline. A new user and an administrator join midway through the load.
    """
    token, _, message = await register_trader(stage.rig.urls())
    order = msgspec.json.decode(message)
    async with _client(stage) as admin:
        password = stage.rig.cluster.administrator_password
        assert password is not None
        await admin.login(ADMIN_USERNAME, password)
        if stage.smoke:
            await admin.set_risk_parameters(orders_alive_max=LIVE_ORDERS)
        await _compare(stage, token, order, admin, seconds)


async def _compare(
    stage: ScenarioContext, token: str, order: Mapping[str, Any], admin: TrioClient, seconds: float
) -> None:
    """Measure and record the ordinary users' requests, first alone and then while one user tries to exhaust every
    limit.
    """
    without_s, seconds = (3.0, 20.0) if stage.smoke else (WITHOUT_S, seconds)
    await stage.settle()
    before = await leader(stage)
    _mark(stage, "without")
    await stage.trade(without_s)
    now = await leader(stage)
    url = stage.rig.config.node(now.node).api_url
    if now.term != before.term:
        raise NotInjected("an election happened without a fault: this machine is too busy for a valid run")
    usage: list[greedy.ResourceUsage] = []

    async def grab(how: Callable[..., list[greedy.ResourceUsage]]) -> None:
        usage.extend(await flood.in_subprocess(how, url, token, order, seconds))

    async def use_fix() -> None:
        fix = stage.rig.config.node(now.node).fix
        assert fix is not None
        sessions = FIX_SESSIONS if stage.smoke else USER_SESSIONS_MAX
        arguments = (fix.host, fix.port), token, order["instrument_id"], sessions, seconds
        usage.extend(await flood.in_subprocess(greedy_fix.use_fix, *arguments))

    _mark(stage, "with")
    async with trio.open_nursery() as nursery:
        nursery.start_soon(use_fix)
        nursery.start_soon(grab, greedy.take)
        nursery.start_soon(grab, greedy.listen)
        await trio.sleep(seconds / 3)
        nursery.start_soon(_until_failure, _newcomer, stage, order["instrument_id"])
        nursery.start_soon(_until_failure, _administrator, stage, admin)
    await stage.trade()
    _mark(stage, "over")
    for what, count, refusals, beyond in usage:
        stage.traffic.history.write(Taken(stage.traffic.history.now(), what, count, refusals, beyond))
        output = ", ".join(sorted({one.name or str(one.closed) for one, _ in refusals})) or "never refused"
        stage.note(f"a greedy user: {count} {what}; {output}")
    if not any(what == greedy_fix.REFRESHES and count for what, count, _, _ in usage):
        raise NotInjected("the run is invalid: the user who tries to exhaust every limit got no FIX market data")
    if not any(refusals for _, _, refusals, _ in usage):
        raise NotInjected(
            "the run is invalid: the test user who tries to exhaust every limit never reached one, "
            "because this machine is too busy"
        )


async def _until_failure(client_task: Callable[..., Awaitable[None]], *arguments: object) -> None:
    try:
        await client_task(*arguments)
    except* ClientError, Unserved:  # the checker reports the skipped steps
        pass


async def _newcomer(stage: ScenarioContext, instrument_id: str) -> None:
    """Register a new user, place an order and a stop-loss, and wait for their events."""
    async with _client(stage) as client:
        name, password = f"newcomer-{entropy.random_bytes(4).hex()}", entropy.random_password()
        with _served(stage, judged.ACCOUNT):
            await client.register(name, password)
            await client.login(name, password)
            account_id = (await client.open_account(name, init_cash=FUNDS)).account_id
        async with client.open_socket() as socket:
            stops = await socket.subscribe("conditional")
            price = (await client.instrument(instrument_id)).lower_limit
            assert price is not None
            with _served(stage, judged.ORDER):
                order = await socket.submit(NewOrder(account_id, instrument_id, "BUY", "OPEN", 1, price))
            with _served(stage, judged.NEWS):
                async for event in socket.events:
                    if isinstance(event, OrderEvent) and event.order_id == order.order_id:
                        break
            with _served(stage, judged.STOP):
                stop = await client.place_conditional(
                    account_id, instrument_id, "SELL", "CLOSE", 1,
                    condition_type="STOP_LOSS", trigger_condition="LE", trigger_price=price, limit_price=price,
                )  # fmt: skip
            with _served(stage, judged.STOP_NEWS):
                async for told in stops:
                    if isinstance(told, ConditionalEvent) and told.conditional_order_id == stop.conditional_order_id:
                        break


async def _administrator(stage: ScenarioContext, admin: TrioClient) -> None:
    with _served(stage, judged.AUDIT):
        found = await admin.audit_logs()
        if not found["total"]:
            raise Unserved("the audit trail query returned no rows")


def _client(stage: ScenarioContext) -> TrioClient:
    return TrioClient(stage.rig.urls(), timeout_s=PROGRESS_TIMEOUT_S, attempt_timeout_s=PROGRESS_TIMEOUT_S)


@contextmanager
def _served(stage: ScenarioContext, what: str) -> Iterator[None]:
    """Record whether the requests made inside the `with` block succeed in time. Raises Unserved, ClientError."""
    history = stage.traffic.history
    try:
        with trio.fail_after(PROGRESS_TIMEOUT_S):
            yield
    except (ClientError, Unserved, trio.TooSlowError) as error:
        problem = str(error) or f"no result within {PROGRESS_TIMEOUT_S:g} s"
        history.write(Served(history.now(), what, problem))
        raise Unserved(problem) from error
    history.write(Served(history.now(), what))


def _mark(stage: ScenarioContext, phase: GreedPhase) -> None:
    stage.traffic.history.write(Greed(stage.traffic.history.now(), phase))


def greedy_for(seconds: float) -> Scenario:
    """Return the scenario in which one user tries to exhaust every limit, with the given duration, for benchmarks."""
    return replace(SCENARIOS[0], script=partial(a_greedy_user, seconds=seconds))


SCENARIOS = (
    Scenario(
        "S27",
        "a greedy user takes nothing from the others",
        "One user consumes every resource up to its limit while a new user registers and trades.",
        a_greedy_user,
        size=FEW_REQUESTS,
        overrides={"tls": {"clients": "plain"}},
        smoke_overrides=SMOKE,
        own_checks=frozenset({"greedy"}),
    ),
)
