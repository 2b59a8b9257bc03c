"""Routes that start, stop and configure the market generator, which simulates prices and orders."""

from __future__ import annotations

from decimal import Decimal
from typing import Any, Final

from msgspec.structs import astuple

from api.access.identity.permissions import P, any_of
from api.base.errors import Malformed
from api.base.schemas import generator as schemas
from api.rest.admin.exchange_checks import exchange_checks
from api.rest.admin.serial import serial
from api.rest.route import Call, Result, Route, read, write
from node.exchange.commands import Command, SetGenerator, SetGeneratorProfile, SetScenario
from node.exchange.contracts.instruments import Instrument
from node.exchange.identity.logins import check_known
from node.exchange.machine import Machine
from node.exchange.markets import generator
from node.exchange.markets.generator_state import LIMIT_DOWN, LIMIT_UP, SCALE, TREND, VOLATILITY, Scenario
from node.prices.generator.profile import Profile, by_expiry, draw_seed, of_product

VIEW: Final = any_of(P.VIEW_INSTRUMENTS)
CONTROL: Final = any_of(P.MODIFY_INSTRUMENT)
KINDS: Final = {"none": 0, "trend": TREND, "volatility": VOLATILITY, "limit_up": LIMIT_UP, "limit_down": LIMIT_DOWN}
KIND_NAMES: Final = {number: name for name, number in KINDS.items()}
DEFAULT_MINUTES: Final = Decimal(10)
DEFAULT_FACTOR: Final = Decimal(5)
NAMED_MAX: Final = 10  # products listed in an error


async def status(call: Call) -> Result:
    """Get the settings of the simulated market.

    For each product, the response includes its volatility, spread, depth and volume, and any running price scenario.
    """
    return Result(_status(call.context.machine))


async def start(call: Call) -> Result:
    """Start a simulated market, which generates prices and orders.

    It covers all contracts, except those of the exchange named SIM and those that replay recorded market data.
    Contracts that have never traded also get a generated price history. The market runs until it is stopped, even
    across failovers and restarts. Users trade against it with their real balances.
    """
    seed = draw_seed() if call.body.seed is None else call.body.seed
    return await _submit(call, SetGenerator(True, seed, call.body.history_days, by=call.principal.user_id))


async def stop(call: Call) -> Result:
    """Stop the simulated market and remove its orders. Users keep their orders and positions."""
    return await _submit(call, SetGenerator(False, by=call.principal.user_id))


async def scenario(call: Call) -> Result:
    """Start a price scenario in the simulated market.

    The scenario is a trend, a burst of volatility, or a price held at its daily limit. It replaces the current one.
    """
    body: schemas.SetScenario = call.body
    kind, size, minutes = KINDS[body.kind], 0, body.minutes
    for field, owner in (("change", "trend"), ("factor", "volatility")):
        if getattr(body, field) is not None and body.kind != owner:
            raise Malformed(
                f"{field} applies only to a price scenario of kind {owner}", zh=f"{field} 仅适用于 {owner} 情景"
            )
    if kind == TREND:
        if body.change is None:
            raise Malformed(
                "a trend scenario needs `change`, the price move as a fraction, such as 0.02 or -0.02",
                zh="趋势情景需要涨跌幅，例如 0.02 或 -0.02",
            )
        size = _scaled("change", body.change, -generator.CHANGE_MAX, generator.CHANGE_MAX)
    elif kind == VOLATILITY:
        size = _scaled("factor", DEFAULT_FACTOR if body.factor is None else body.factor, 0, generator.FACTOR_MAX)
    if minutes is None and kind in (TREND, VOLATILITY):
        minutes = DEFAULT_MINUTES
    most = generator.SECONDS_MAX // 60 * SCALE
    seconds = 0 if minutes is None else _scaled("minutes", minutes, SCALE // 10, most) * 60 // SCALE
    product = "" if body.product is None else _product(call.context.machine, body.product)
    return await _submit(call, SetScenario(product, kind, size, seconds, call.principal.user_id))


@serial("generator profiles")
async def set_profile(call: Call) -> Result:
    """Set a product's volatility, spread, depth and volume in the simulated market.

    `qaexchange market fit` finds the values that match recorded market data.
    """
    machine = call.context.machine
    product = _product(machine, call.path["product"])
    current = _profile(machine, product, generator.products(machine)[product])
    values = [
        _scaled(name, current[name] if (given := getattr(call.body, name)) is None else given, least, most)
        for name, least, most in generator.PROFILE_RANGES
    ]
    return await _submit(call, SetGeneratorProfile(product, values, call.principal.user_id))


@serial("generator profiles")
async def reset_profile(call: Call) -> Result:
    """Reset a product's simulated volatility, spread, depth and volume to the defaults for its contract size and
    tick.
    """
    product = _product(call.context.machine, call.path["product"])
    return await _submit(call, SetGeneratorProfile(product, [], call.principal.user_id))


async def _submit(call: Call, command: Command) -> Result:
    machine = call.context.machine
    with exchange_checks(machine):  # nodes of an earlier release could not decode the command
        check_known(machine, command, machine.rules.has_market)
    result = await call.submit(command)
    result.data = _status(machine)
    return result


def _scaled(field: str, value: Decimal, least: int, most: int) -> int:
    """Return `value` times one million, as an integer. Raises Malformed unless that is between `least` and `most`."""
    low, high = _decimal(least), _decimal(most)
    if not (value.is_finite() and low <= value <= high):
        raise Malformed(
            f"{field} is {value}; it must be from {low} to {high}", zh=f"{field} 为 {value}，须在 {low} 到 {high} 之间"
        )
    return round(value * SCALE)


def _decimal(millionths: int) -> Decimal:
    return Decimal(millionths) / SCALE


def _product(machine: Machine, name: str) -> str:
    """Look up a futures product by a name such as `cu`, `SHFE.cu` or `cu2701`. Raises Malformed."""
    products, wanted = generator.products(machine), name.strip().casefold()
    found = [
        product
        for product, instruments in products.items()
        for full in (product, *(instrument.instrument_id for instrument in instruments))
        if wanted in (full.casefold(), full.partition(".")[2].casefold())
    ]
    if len(set(found)) != 1:
        known = ", ".join(list(dict.fromkeys(found) or products)[:NAMED_MAX])
        raise Malformed(
            f"product {name!r} is ambiguous or not in the simulated market; use one such as {known or 'SHFE.cu'}",
            zh=f"品种 {name!r} 不是唯一的模拟品种，可用品种：{known}",
        )
    return found[0]


def _profile(machine: Machine, product: str, instruments: list[Instrument]) -> dict[str, Decimal]:
    values = astuple(of_product(machine, product, by_expiry(instruments)[0]))
    return {name: _decimal(round(value * SCALE)) for name, value in zip(Profile.__struct_fields__, values, strict=True)}


def _scenario(found: Scenario | None) -> dict[str, Any] | None:
    if found is None:
        return None
    return {
        "kind": KIND_NAMES[found.kind],
        "change": _decimal(found.size) if found.kind == TREND else None,
        "factor": _decimal(found.size) if found.kind == VOLATILITY else None,
        "start_ns": found.start_ns,
        "end_ns": found.end_ns or None,
    }


def _status(machine: Machine) -> dict[str, Any]:
    settings = machine.generator
    return {
        "running": settings.running,
        "seed": settings.seed,
        "history_days": settings.history_days,
        "demo": settings.is_demo,
        "products": [
            {
                "product": product,
                "instruments": [instrument.instrument_id for instrument in by_expiry(instruments)],
                "profile": _profile(machine, product, instruments),
                "custom_profile": product in settings.profiles,
                "scenario": _scenario(settings.scenario(product, machine.time_ns, machine.trading_day)),
            }
            for product, instruments in generator.products(machine).items()
        ],
    }


ROUTES: Final[tuple[Route, ...]] = (
    read("/admin/generator", VIEW, status),
    write("POST", "/admin/generator/start", CONTROL, start, schemas.StartGenerator),
    write("POST", "/admin/generator/stop", CONTROL, stop),
    write("POST", "/admin/generator/scenario", CONTROL, scenario, schemas.SetScenario),
    write("PUT", "/admin/generator/profile/<product>", CONTROL, set_profile, schemas.SetGeneratorProfile),
    write("DELETE", "/admin/generator/profile/<product>", CONTROL, reset_profile),
)
