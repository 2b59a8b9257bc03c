"""Chooses each product's main (most active) contract at settlement, and records each change (RULES.md, main-contracts).

The changes are stored in `Venue.rolls`. If a product has none, its main contract is the one listed first.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from node.exchange import rejects
from node.exchange.commands import RollMainContracts
from node.exchange.contracts.instruments import Instrument, Roll
from node.exchange.contracts.listing import ENDED, listed
from node.exchange.events import Event, MainContractsRolled
from node.exchange.identity.logins import check_known
from node.exchange.rejects import Refused
from node.exchange.state import Handlers, State
from node.exchange.trading_day.calendar import trading_day_at
from node.exchange.trading_day.sessions import expiry_cutoff

NEVER: Final = 99_999_999  # sorts a contract without a last trading day after all others
ROLLS_MAX: Final = 1_000  # per command


def by_product(state: State) -> dict[str, list[Instrument]]:
    """Return the contracts of each product (EXCHANGE.product) in listing order, including those that have ended."""
    products: dict[str, list[Instrument]] = {}
    for instrument in state.instruments.values():
        if instrument.terms.product:
            products.setdefault(instrument.product_key, []).append(instrument)
    return products


def rolls(contracts: Sequence[Instrument]) -> list[Roll]:
    """Return the history of a product's main (most active) contract as (trading day, instrument id) pairs, oldest
    first. `contracts` must be all of the product's contracts in listing order.
    """
    first = contracts[0]
    return first.venue.rolls.get(first.terms.product) or [(0, first.instrument_id)]


def most_held(contracts: Iterable[Instrument]) -> Instrument | None:
    """Return a product's main (most active) contract under the old rule, used below rules level 7: the contract with
    the largest open interest at the start of the day. Current open interest breaks ties.
    """
    trading = (contract for contract in contracts if contract.status not in ENDED)
    return max(trading, key=lambda contract: (contract.pre_open_interest, contract.open_interest), default=None)


def adopt(state: State) -> None:
    """Record each product's current main (most active) contract, so that upgrading the exchange rules does not change
    it.
    """
    for contracts in by_product(state).values():
        main = most_held(contracts)
        if main is not None and (main.open_interest or main is not contracts[0]):
            main.venue.rolls[main.terms.product] = [(0, main.instrument_id)]


def choose(state: State) -> None:
    """Choose each product's main (most active) contract for the next trading day, by open interest and volume. Call
    this before settlement resets the day's volumes.
    """
    cutoff = expiry_cutoff(state)
    for contracts in by_product(state).values():
        venue, product = contracts[0].venue, contracts[0].terms.product
        known = rolls(contracts)
        current = state.instruments[known[-1][1]]
        remaining = [one for one in contracts if _trades_after(one, cutoff)]
        if product in venue.rolls:  # before the first roll, an earlier month may still become the main contract
            remaining = [one for one in remaining if _month(one) >= _month(current)] or remaining
        remaining.sort(key=lambda one: (one is not current, _month(one)))  # ties go to the first
        if not remaining:
            continue
        leader = max(remaining, key=lambda one: (one.open_interest, one.day_volume))
        leads = leader.open_interest > 0 and 0 < leader.day_volume == max(one.day_volume for one in remaining)
        is_dying = (
            state.rules.leaves_dying_months
            and current.open_interest < leader.open_interest
            and current.day_volume < max(one.day_volume for one in remaining)
        )
        if leads or is_dying or remaining[0] is not current:
            roll = [] if leader is current else [(state.trading_day, leader.instrument_id)]
            venue.rolls[product] = known + roll


def roll_main_contracts(state: State, command: RollMainContracts, raw: bytes, events: list[Event]) -> None:
    """Roll to the given contracts, except those that `may_roll_to` rules out."""
    check_known(state, command, state.rules.leaves_dying_months)
    count = len(command.instrument_ids)
    if not 1 <= count <= ROLLS_MAX:
        raise Refused(rejects.BAD_INSTRUMENT, state.rules.words.outside("instruments", count, 1, ROLLS_MAX))
    products, day = by_product(state), next(reversed(state.settlements.results), 0)
    for contract in [listed(state, name) for name in command.instrument_ids]:
        if day and contract.terms.product and may_roll_to(state, products[contract.product_key], contract):
            earlier = [roll for roll in rolls(products[contract.product_key]) if roll[0] < day]
            undoes_roll = state.rules.replaces_overdue_rolls and earlier[-1][1] == contract.instrument_id
            roll = [] if undoes_roll else [(day, contract.instrument_id)]
            contract.venue.rolls[contract.terms.product] = earlier + roll
    events.append(MainContractsRolled())


def may_roll_to(state: State, contracts: Sequence[Instrument], contract: Instrument) -> bool:
    """Return True if a contract may become the main one of `contracts` between two settlements.

    A later month always may. A settlement that skips trading days chooses by stale open interest, and before the
    missing months are listed. Any month from the previous main contract on may replace that choice.
    """
    if follows_main(state, contracts, contract):
        return True
    *earlier, (roll_day, main_id) = rolls(contracts)
    if not (state.rules.replaces_overdue_rolls and earlier) or contract.instrument_id == main_id:
        return False
    if roll_day != next(reversed(state.settlements.results), 0):
        return False
    was_overdue = trading_day_at(state.calendars.values(), 0, after=roll_day) < state.trading_day
    return was_overdue and _month(contract) >= _month(state.instruments[earlier[-1][1]])


def follows_main(state: State, contracts: Sequence[Instrument], contract: Instrument) -> bool:
    """Return True if a contract is a later month than the main one of `contracts`, which are as for `rolls`."""
    return _month(contract) > _month(state.instruments[rolls(contracts)[-1][1]])


def _trades_after(contract: Instrument, day: int) -> bool:
    return contract.status not in ENDED and _month(contract)[0] > day


def _month(contract: Instrument) -> tuple[int, str]:
    return contract.terms.expiry_day or NEVER, contract.instrument_id


HANDLERS: Final[Handlers] = {RollMainContracts: roll_main_contracts}
