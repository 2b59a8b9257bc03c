"""Resolves a futures product code, such as `cu` or `SHFE.cu`, to its main (most active) contract."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from api.operations.queries.instrument_index import INDEX
from node.exchange.contracts.instruments import Instrument, Roll
from node.exchange.contracts.listing import ENDED
from node.exchange.contracts.main_contracts import most_held, rolls
from node.exchange.funds.ledger import Account
from node.exchange.machine import Machine


def main_contract(contracts: Iterable[Instrument]) -> Instrument | None:
    """Return a futures product's main (most active) contract, or None if all its contracts have ended.

    The contracts must be given in listing order. If the main contract is delisted, the one with the largest open
    interest replaces it until the next settlement.
    """
    contracts = list(contracts)
    listed = [contract for contract in contracts if contract.status not in ENDED]
    if not listed or not listed[0].rules.rolls_at_settlement:
        return most_held(listed)
    _, chosen = rolls([contract for contract in contracts if contract.venue is listed[0].venue])[-1]
    return max(listed, key=lambda contract: (contract.instrument_id == chosen, contract.pre_open_interest))


def main_contracts(machine: Machine) -> dict[str, str]:
    """Return the id of each futures product's main (most active) contract, keyed by EXCHANGE.product."""
    products: dict[str, list[Instrument]] = {}
    for name in INDEX.of(machine).current:
        if (instrument := machine.instruments[name]).terms.product:
            products.setdefault(instrument.product_key, []).append(instrument)
    chosen = ((product, main_contract(contracts)) for product, contracts in products.items())
    return {product: main.instrument_id for product, main in chosen if main is not None}


def listed_months(machine: Machine) -> dict[str, list[Instrument]]:
    """Return the contracts that have not ended, keyed by EXCHANGE.product."""
    months: dict[str, list[Instrument]] = {}
    for name in INDEX.of(machine).current:
        if (instrument := machine.instruments[name]).status not in ENDED:
            months.setdefault(instrument.product_key, []).append(instrument)
    return months


def past_main_contracts(machine: Machine, contracts: Sequence[Instrument]) -> list[Roll]:
    """Return the contracts that have been a product's main (most active) contract so far, oldest first.

    Before version 7, the trading rules do not record this history, so only the current main contract is returned.
    """
    if not machine.rules.rolls_at_settlement:
        return [(0, (most_held(contracts) or contracts[-1]).instrument_id)]
    first, *later = rolls(contracts)
    return [first, *(roll for roll in later if roll[0] < machine.trading_day)]  # a settlement may still be running


def held(account: Account, contracts: Iterable[Instrument], direction: int) -> list[Instrument]:
    """Return the contracts in which the account is long (`direction` 1) or short (-1)."""
    positions = (account.positions.get(contract.instrument_id) for contract in contracts)
    return [
        position.instrument
        for position in positions
        if position is not None and (position.side(direction).today or position.side(direction).his)
    ]
