"""Values accounts under hypothetical prices, margins or risk thresholds, without changing the state."""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import NamedTuple

from msgspec import Struct, field

from node.exchange.contracts.instruments import Instrument
from node.exchange.execution.risk import RiskParameters
from node.exchange.funds.ledger import Account
from node.exchange.funds.margin import Charge
from node.exchange.funds.positions import ProductMargin
from node.exchange.funds.risk_monitor import LIQUIDATION, level_of


class Scenario(Struct, frozen=True):
    """A hypothetical change of prices, margins or risk thresholds, used to preview its effect on accounts.

    The collections are keyed by instrument id, and other instruments stay as they are.
    """

    risk: RiskParameters
    settlement_ticks: Mapping[str, int] = field(default_factory=dict)  # positions are marked to these prices
    expiring: Collection[str] = ()  # positions are closed and release their margin
    margins: Mapping[str, tuple[Charge, Charge]] = field(default_factory=dict)  # long and short
    changed: Mapping[str, Instrument] = field(default_factory=dict)  # as their schedules will leave them
    charges_order_fees: bool = False


class Standing(NamedTuple):
    """An account's balance and margin, in units of 0.0001 yuan, and its risk level (`types.RiskLevel`)."""

    balance: int
    margin: int
    level: int


class Effect(NamedTuple):
    account: Account
    before: Standing
    after: Standing


def effect_on(account: Account, scenario: Scenario, risk_now: RiskParameters) -> Effect:
    """Return an account's balance, margin and risk level, both now and after a hypothetical change. O(positions)."""
    balance = now = account.balance()
    groups: dict[str, ProductMargin] = {}
    for instrument_id, position in account.positions.items():
        instrument = position.instrument
        ticks = scenario.settlement_ticks.get(instrument_id)
        if ticks is not None:
            net = position.long.volume - position.short.volume
            balance += (ticks - instrument.last_ticks) * net * instrument.tick_value
        if instrument_id in scenario.expiring:
            continue
        changed = scenario.changed.get(instrument_id, instrument)
        group = groups.setdefault(changed.margin_group, ProductMargin(changed.margin_rule))
        charges = scenario.margins.get(instrument_id) or (changed.margin_long, changed.margin_short)
        for side, charge in zip((position.long, position.short), charges, strict=True):
            cost = side.today_cost + side.his_cost if ticks is None else ticks * side.volume
            group.move(side.direction, charge.of(cost, side.volume))
    if scenario.charges_order_fees:
        balance -= min(account.order_fees(), max(0, balance))
    margin = sum(group.counted for group in groups.values())
    return Effect(
        account,
        Standing(now, account.margin, level_of(risk_now, account.margin, now)),
        Standing(balance, margin, level_of(scenario.risk, margin, balance)),
    )


def starts_liquidation(effect: Effect, scenario: Scenario, risk_now: RiskParameters) -> bool:
    """Return True if new margins or thresholds take an account to the liquidation level."""
    balance = effect.account.marked_balance()  # as the risk monitor values a contest's accounts
    if level_of(risk_now, effect.before.margin, balance) == LIQUIDATION:
        return False
    return level_of(scenario.risk, effect.after.margin, balance) == LIQUIDATION
