"""The overload scenario: far more orders than the cluster can process, from clients that never back off."""

from __future__ import annotations

from dataclasses import replace
from decimal import Decimal
from typing import Final

import trio

from chaos.context import ScenarioContext
from chaos.faults import NotInjected
from chaos.faults.process import Kill
from chaos.load import flood
from chaos.load.flood import FloodResult
from chaos.records.history import Offered
from chaos.scenarios.scenario import Scenario
from chaos.workload import Size
from node.host.runtime import entropy
from node.host.status.cluster_status import NodeView
from qaexchange import TrioClient
from qaexchange.codec import encode

LOAD_FACTOR: Final = 4  # offered load as a multiple of capacity
OVERLOAD_S: Final = 60.0
ORDERS_MIN: Final = 100  # fewer acknowledged orders are too few to measure capacity
SETUP_TIMEOUT_S: Final = 60.0
# The regular traders only observe here. At their usual pace they would use a fifth of two cores.
FEW_REQUESTS: Final = Size(pause_s=0.25)
FUNDS: Final = 1_000_000_000


async def offer(stage: ScenarioContext, seconds: float, capacity_s: float) -> None:
    """Measure the cluster's maximum order rate, send orders at four times that rate, and kill the leader halfway
    through.

    The maximum is measured again afterwards, because a shared machine's speed can change by half within a minute. The
    two measurements together should last as long as the overload, so that they include as many snapshots and history
    merges.
    """
    urls = stage.rig.urls()
    token, account_id, order = await register_trader(urls)
    capacity = await _capacity(urls, token, order, capacity_s)
    stage.note(f"measured capacity: {capacity.per_second:.0f} orders/s")
    await stage.settle()
    before = await leader(stage)
    seen: list[FloodResult] = []

    async def press() -> None:
        seen.append(
            await flood.in_subprocess(flood.offer, urls, token, order, seconds, LOAD_FACTOR * capacity.per_second)
        )

    async with trio.open_nursery() as nursery:
        nursery.start_soon(press)
        await trio.sleep(seconds / 2)
        async with stage.fault(Kill(await stage.rig.leader())):
            await stage.trade()
    after = await leader(stage)
    later = await _capacity(urls, token, order, capacity_s)
    (flooded,) = seen
    stage.traffic.history.write(
        Offered(
            stage.traffic.history.now(),
            account_id=account_id,
            seconds=flooded.seconds,
            capacity=(capacity.per_second + later.per_second) / 2,
            offered=flooded.sent + flooded.held,
            sent=flooded.sent + capacity.sent + later.sent,
            done=len(flooded.acknowledged),
            done_before=len(capacity.acknowledged) + len(later.acknowledged),
            refused=len(flooded.refused),
            unknown=flooded.lost + len(flooded.failed),
            answer_ms=flood.percentiles_ms(flooded.acknowledged),
            refusal_ms=flood.percentiles_ms(flooded.refused),
            silence_ms=flooded.silence_s * 1_000,
            elections=after.term - before.term,
            blows=1,
        )
    )


async def register_trader(urls: list[str]) -> tuple[str, str, bytes]:
    """Register a trader. Return its token, its account id and an IOC order that never matches."""
    async with TrioClient(urls, timeout_s=SETUP_TIMEOUT_S, attempt_timeout_s=SETUP_TIMEOUT_S) as client:
        name, password = f"crowd-{entropy.random_bytes(4).hex()}", entropy.random_password()
        await client.register(name, password)
        await client.login(name, password)
        account = await client.open_account(name, init_cash=FUNDS)
        contracts = await client.instruments()
        listed = [contract for contract in contracts if contract.phase == "continuous" and contract.lower_limit]
        # Near delivery, a position limit would reject resting orders before the user's quota does.
        instrument = min(listed, key=lambda contract: bool(contract.position_limit))
        token = client.session.token
    assert token is not None and instrument.lower_limit is not None
    return token, account.account_id, lowest_bid(account.account_id, instrument.instrument_id, instrument.lower_limit)


def lowest_bid(account_id: str, instrument_id: str, price: Decimal) -> bytes:
    """Return the WebSocket message that submits an IOC buy order for one lot. `price` should be too low to match."""
    order = {
        "type": "submit_order", "id": 1, "account_id": account_id, "instrument_id": instrument_id,
        "direction": "BUY", "offset": "OPEN", "volume": 1, "price": price, "time_condition": "IOC",
    }  # fmt: skip
    return encode(order)


async def _capacity(urls: list[str], token: str, order: bytes, seconds: float) -> FloodResult:
    """Measure how many orders per second the cluster can process, with clients that wait for responses. Raises
    NotInjected if the machine is too busy to complete enough orders.
    """
    seen: FloodResult = await flood.in_subprocess(flood.press, urls, token, order, seconds)
    if len(seen.acknowledged) < ORDERS_MIN:
        output = f"; {seen.failed[0]}" if seen.failed else ""
        raise NotInjected(
            f"cannot measure the cluster's capacity: only {len(seen.acknowledged)} of {seen.sent} orders were "
            f"done in {seconds:g} s{output}"
        )
    return seen


async def leader(stage: ScenarioContext) -> NodeView:
    """Wait until all nodes follow one leader and return its status."""
    found = (await stage.rig.ready()).leader
    assert found is not None, "a ready cluster has a leader"
    return found


async def overload(stage: ScenarioContext) -> None:
    await offer(stage, *((4.0, 1.0) if stage.smoke else (OVERLOAD_S, OVERLOAD_S / 2)))


def overload_for(seconds: float, workers: int) -> Scenario:
    """Return the overload scenario with the given duration and API worker count, for benchmarks."""

    async def script(stage: ScenarioContext) -> None:
        await offer(stage, seconds, seconds / 2)

    return replace(SCENARIOS[0], script=script, overrides={**SCENARIOS[0].overrides, "api": {"workers": workers}})


SCENARIOS = (
    Scenario(
        "S26",
        "overload does not unseat the leader",
        "Fifty sockets offer four times the cluster's capacity, and the leader is killed halfway through.",
        overload,
        size=FEW_REQUESTS,
        overrides={"tls": {"clients": "plain"}},
        own_checks=frozenset({"crowds"}),
    ),
)
