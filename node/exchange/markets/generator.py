"""Commands that start, stop and configure the generator of simulated market data (RULES.md, generated-market).

They change only settings. The leader reads the settings, generates market snapshots and proposes them as commands
(`node.server.tasks.market.generator`).
"""

from __future__ import annotations

from typing import Final

from node.exchange import rejects
from node.exchange.commands import PlayGeneratedSnapshot, SetGenerator, SetGeneratorProfile, SetScenario
from node.exchange.contracts.instruments import Instrument
from node.exchange.contracts.listing import ENDED
from node.exchange.events import Event, GeneratorChanged
from node.exchange.identity.logins import check_known
from node.exchange.markets import price_bound, snapshot_orders
from node.exchange.markets.generator_state import HISTORY_DAYS_MAX, LIMIT_DOWN, LIMIT_UP, SCALE, TREND, VOLATILITY
from node.exchange.messages import Message
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.texts import check_note
from node.exchange.trading_day.calendar import DAY_SECONDS, SECOND_NS
from node.exchange.types import TEXT_MAX

REPLAY_EXCHANGE: Final = "SIM"  # never generated, because `qaexchange replay` needs an empty book
SEED_MAX: Final = 2**63 - 1
CHANGE_MAX: Final = SCALE // 2
FACTOR_MAX: Final = 20 * SCALE
SECONDS_MAX: Final = 7 * DAY_SECONDS
PROFILE_RANGES: Final = (  # the name, least and greatest value of each number in a profile
    ("volatility", 1, SCALE // 50),
    ("spread", SCALE, 100 * SCALE),
    ("depth", SCALE, 10_000 * SCALE),
    ("volume", SCALE // 10, 100_000 * SCALE),
    ("clustering", 0, 2 * SCALE),
)


def product_of(instrument: Instrument) -> str:
    """Return an instrument's product name. The market simulator treats all contract months of a product alike: they
    share one price path and the same settings.
    """
    return instrument.product_key if instrument.terms.product else instrument.instrument_id


def products(state: State) -> dict[str, list[Instrument]]:
    """Return the instruments that the market generator simulates while it runs, grouped by product and in listing
    order.
    """
    found: dict[str, list[Instrument]] = {}
    for instrument in state.instruments.values():
        if simulates(state, instrument):
            found.setdefault(product_of(instrument), []).append(instrument)
    return found


def simulates(state: State, instrument: Instrument) -> bool:
    """Return True if the market generator simulates an instrument while it runs."""
    ended = instrument.status in ENDED
    return not (ended or instrument.exchange == REPLAY_EXCHANGE or state.playback.plays(instrument.instrument_id))


def set_generator(state: State, command: SetGenerator, raw: bytes, events: list[Event]) -> None:
    """Start or stop the market simulator. Stopping also ends all scenarios, such as price trends."""
    check_known(state, command, state.rules.has_market)
    _check_range(state, "seed", command.seed, 0, SEED_MAX)
    _check_range(state, "history_days", command.history_days, 0, HISTORY_DAYS_MAX)
    check_note("demo_run", command.demo_run, rejects.BAD_GENERATOR, TEXT_MAX)
    if command.running and state.playback.recorded_time:
        raise Refused(rejects.GENERATOR_REFUSED, Message("generator_in_recorded_time"))
    generator = state.generator
    stops = generator.running and not command.running
    generator.running, generator.is_demo = command.running, bool(command.demo_run)
    if command.running:
        state.market.has_real_prices = False
        generator.seed, generator.history_days = command.seed, command.history_days
        if state.rules.bounds_prices and command.demo_run not in ("", generator.demo_run):
            generator.scenarios.clear()  # a restart of `up` ends them, although the generator has not stopped
        generator.demo_run = command.demo_run or generator.demo_run
    else:
        generator.scenarios.clear()
    events.append(GeneratorChanged())
    if stops:
        price_bound.lift_ended(state, state.instruments.values(), events)


def play_generated(state: State, command: PlayGeneratedSnapshot, raw: bytes, events: list[Event]) -> None:
    """Play a generated snapshot. One that a stop has overtaken is rejected, because it would pass for a live feed's."""
    check_known(state, command, state.rules.ends_generated_quotes)
    if not state.generator.running:
        raise Refused(rejects.GENERATOR_REFUSED, Message("generator_stopped"))
    snapshot_orders.play_snapshot(state, command, raw, events)


def set_scenario(state: State, command: SetScenario, raw: bytes, events: list[Event]) -> None:
    """Start, replace or end a scenario in the simulated market, such as a price trend or a limit-up, for one product or
    for all.
    """
    check_known(state, command, state.rules.has_market)
    kind, generator = command.kind, state.generator
    _check_range(state, "kind", kind, 0, LIMIT_DOWN)
    _check_range(state, "seconds", command.seconds, 1 if kind in (TREND, VOLATILITY) else 0, SECONDS_MAX)
    if kind == VOLATILITY:
        _check_range(state, "size", command.size, 0, FACTOR_MAX)
    else:
        _check_range(state, "size", command.size, -CHANGE_MAX, CHANGE_MAX)
    if kind and not generator.running:
        raise Refused(rejects.GENERATOR_REFUSED, Message("generator_stopped"))
    chosen = _chosen(state, command.product)
    for product, instruments in chosen.items():
        for instrument in instruments:
            terms = instrument.terms
            if (kind == LIMIT_UP and not terms.limit_up_rate) or (kind == LIMIT_DOWN and not terms.limit_down_rate):
                raise Refused(rejects.GENERATOR_REFUSED, Message("scenario_needs_limit", product=product))
    end_ns = state.time_ns + command.seconds * SECOND_NS if command.seconds else 0
    for product in chosen:
        if kind:
            generator.scenarios[product] = [kind, command.size, state.time_ns, end_ns, state.trading_day]
        else:
            generator.scenarios.pop(product, None)
    events.append(GeneratorChanged())


def set_profile(state: State, command: SetGeneratorProfile, raw: bytes, events: list[Event]) -> None:
    """Set a product's volatility, spread, depth and volume in the simulated market. A command without values restores
    the defaults.
    """
    check_known(state, command, state.rules.has_market)
    if command.values:
        _check_range(state, "values", len(command.values), len(PROFILE_RANGES), len(PROFILE_RANGES))
        for index, (name, least, most) in enumerate(PROFILE_RANGES):
            _check_range(state, name, command.values[index], least, most)
    for product in _chosen(state, command.product):
        if command.values:
            state.generator.profiles[product] = list(command.values)
        else:
            state.generator.profiles.pop(product, None)
    events.append(GeneratorChanged())


def _chosen(state: State, product: str) -> dict[str, list[Instrument]]:
    """Return the simulated instruments of one product, or of all products if `product` is empty. Raises Refused if the
    product is unknown.
    """
    check_note("product", product, rejects.BAD_GENERATOR, TEXT_MAX)
    found = products(state)
    if not product:
        return found
    if product not in found:
        raise Refused(rejects.BAD_GENERATOR, Message("product_not_generated", product=product))
    return {product: found[product]}


def _check_range(state: State, field: str, value: int, least: int, most: int) -> None:
    if not least <= value <= most:
        raise Refused(rejects.BAD_GENERATOR, state.rules.words.outside(field, value, least, most))


HANDLERS: Final[Handlers] = {
    SetGenerator: set_generator,
    PlayGeneratedSnapshot: play_generated,
    SetScenario: set_scenario,
    SetGeneratorProfile: set_profile,
}
