"""Snapshot rows of accounts, positions, risk alerts and liquidations."""

from __future__ import annotations

from typing import TYPE_CHECKING, Any

import msgspec

from node.exchange.funds.liquidation import Liquidation, Working
from node.exchange.funds.open_lots import Lot
from node.exchange.funds.positions import Position
from node.exchange.funds.risk_monitor import Alert, Announced
from node.exchange.snapshots.rows.execution import order_of_row, order_row
from node.exchange.snapshots.rows.section import Rows, blocks, blocks_or_empty
from node.exchange.snapshots.snapshot_layouts import (
    ACCOUNT,
    ACCOUNT_RULES,
    ANNOUNCED,
    LIQUIDATION,
    POSITION,
    POSITION_SIDE,
    PRODUCT_MARGIN,
)

if TYPE_CHECKING:
    from node.exchange.machine import Machine


def account_rows(machine: Machine) -> Rows:
    for account in machine.accounts.values():
        yield account.user.user_id, *ACCOUNT.values(account)


def load_account(machine: Machine, row: list[Any]) -> None:
    user_id, *stored = row
    account = ACCOUNT.make(stored, "", machine.users[user_id], "", 0, 0, machine.fund, machine.sums, machine.work)
    account.user.debt += account.debt
    machine.fund.debts += account.debt
    machine.fund.unpaid += account.unpaid()
    machine.fund.withheld += account.withheld
    machine.sums.add(account)
    machine.accounts[account.account_id] = account
    if not machine.rules.fair_shares:  # no account was ever evicted, so the last has the highest number
        machine.account_count = int(account.account_id.removeprefix("ACC_"))


def rules_rows(machine: Machine) -> Rows:
    for account in machine.accounts.values():
        if account.rules is not None:
            yield account.account_id, *ACCOUNT_RULES.values(account.rules)


def load_rules(machine: Machine, row: list[Any]) -> None:
    account_id, *stored = row
    machine.accounts[account_id].rules = ACCOUNT_RULES.make(stored, 0, 0, None)


def product_rows(machine: Machine) -> Rows:
    for account in machine.accounts.values():
        for key, product in account.products.items():
            yield account.account_id, key, *PRODUCT_MARGIN.values(product)


def load_product(machine: Machine, row: list[Any]) -> None:
    account_id, key, *stored = row
    machine.accounts[account_id].products[key] = PRODUCT_MARGIN.make(stored, 0, key)


def position_rows(machine: Machine) -> Rows:
    side = POSITION_SIDE.values
    for account in machine.accounts.values():
        for position in account.positions.values():
            key = position.product.name
            assert account.products[key] is position.product, (account.account_id, key)
            yield (
                account.account_id,
                position.instrument.instrument_id,
                key,
                *side(position.long),
                *side(position.short),
                *POSITION.values(position),
            )


def load_position(machine: Machine, row: list[Any]) -> None:
    account_id, instrument_id, key, *stored = row
    account = machine.accounts[account_id]
    position = Position(machine.instruments[instrument_id], account.products[key])
    half = len(POSITION_SIDE.stored)
    POSITION_SIDE.fill(position.long, stored[:half])
    POSITION_SIDE.fill(position.short, stored[half : 2 * half])
    account.positions[instrument_id] = POSITION.fill(position, stored[2 * half :])


def lot_rows(machine: Machine) -> Rows:
    for account in machine.accounts.values():
        for instrument_id, position in account.positions.items():
            for side in (position.long, position.short):
                if side.today_lots or side.his_lots:
                    today, history = ([lot.values() for lot in one] for one in (side.today_lots, side.his_lots))
                    yield account.account_id, instrument_id, side.direction, today, history


def load_lots(machine: Machine, row: list[Any]) -> None:
    account_id, instrument_id, direction, today, history = row
    side = machine.accounts[account_id].positions[instrument_id].side(direction)
    side.today_lots, side.his_lots = [Lot(*values) for values in today], [Lot(*values) for values in history]


def announced_rows(machine: Machine) -> Rows:
    for account_id, announced in machine.monitor.announced.items():
        yield account_id, *ANNOUNCED.values(announced)


def load_announced(machine: Machine, row: list[Any]) -> None:
    account_id, *stored = row
    machine.monitor.announced[account_id] = ANNOUNCED.fill(Announced(), stored)


def alert_rows(machine: Machine) -> Rows:
    for alert in machine.monitor.alerts:
        yield msgspec.structs.astuple(alert)


def load_alert(machine: Machine, row: list[Any]) -> None:
    machine.monitor.alerts.append(Alert(*row))


def liquidating_rows(machine: Machine) -> Rows:
    for account_id, liquidation in machine.liquidations.running.items():
        yield account_id, *LIQUIDATION.values(liquidation)


def load_liquidating(machine: Machine, row: list[Any]) -> None:
    machine.liquidations.running[row[0]] = _liquidation(machine, row)


def liquidated_rows(machine: Machine) -> Rows:
    for liquidation in machine.liquidations.finished:
        assert not liquidation.working, liquidation.liquidation_id
        yield liquidation.account.account_id, *LIQUIDATION.values(liquidation)


def load_liquidated(machine: Machine, row: list[Any]) -> None:
    machine.liquidations.finished.append(_liquidation(machine, row))


def _liquidation(machine: Machine, row: list[Any]) -> Liquidation:
    account_id, *stored = row
    return LIQUIDATION.make(stored, 0, machine.accounts[account_id], "", "", False, 0)


def liquidated_order_rows(machine: Machine) -> Rows:
    for position, liquidation in enumerate(machine.liquidations.finished):
        for block in blocks(liquidation.order_ids):
            yield position, block


def load_liquidated_orders(machine: Machine, row: list[Any]) -> None:
    position, block = row
    machine.liquidations.finished[position].order_ids.extend(block)


def working_rows(machine: Machine) -> Rows:
    """Yield the snapshot rows for the orders of running liquidations. An order that has already been evicted from the
    state is written in full instead of by id.
    """
    for order_id, working in machine.liquidations.orders.items():
        order = working.liquidation.working[order_id]
        known = machine.orders.get(order_id) is order
        yield working.liquidation.account.account_id, order_id, working.left, None if known else order_row(order)


def load_working(machine: Machine, row: list[Any]) -> None:
    account_id, order_id, left, gone = row
    liquidation = machine.liquidations.running[account_id]
    liquidation.working[order_id] = machine.orders[order_id] if gone is None else order_of_row(machine, gone)
    machine.liquidations.orders[order_id] = Working(liquidation, left)


def waiting_rows(machine: Machine) -> Rows:
    for instrument_id, accounts in machine.liquidations.waiting.items():
        for block in blocks_or_empty(accounts):
            yield instrument_id, block


def load_waiting(machine: Machine, row: list[Any]) -> None:
    instrument_id, block = row
    machine.liquidations.waiting.setdefault(instrument_id, {}).update(dict.fromkeys(block))


def unmatched_rows(machine: Machine) -> Rows:
    for (instrument_id, direction), accounts in machine.liquidations.unmatched.items():
        for block in blocks_or_empty(accounts):
            yield instrument_id, direction, block


def load_unmatched(machine: Machine, row: list[Any]) -> None:
    instrument_id, direction, block = row
    machine.liquidations.unmatched.setdefault((instrument_id, direction), {}).update(dict.fromkeys(block))
