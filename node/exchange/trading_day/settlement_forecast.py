"""Values accounts as the settlement would, without changing the state."""

from node.exchange.codes import OPEN
from node.exchange.funds.ledger import Account
from node.exchange.funds.what_if import Effect, Scenario
from node.exchange.state import State
from node.exchange.trading_day import scheduled_terms, sessions, settlement
from node.exchange.trading_day.mark_to_market import end_reason
from node.exchange.trading_day.settlement_prices import Price
from node.exchange.types import PriceSource


class SettlementForecast:
    """The settlement of the current trading day at the given prices."""

    def __init__(self, state: State, prices: dict[str, Price]) -> None:
        self._state = state
        self.next_day = sessions.next_trading_day(state)
        self.manual_ticks = [(name, one.ticks) for name, one in prices.items() if one.source == PriceSource.MANUAL]
        cutoff = sessions.expiry_cutoff(state)
        expiring = dict.fromkeys(name for name, one in state.instruments.items() if settlement.expires(one, cutoff))
        ticks = {name: price.ticks for name, price in prices.items()}
        scheduled = {
            name: scheduled_terms.preview(state, one, ticks.get(name, one.pre_settlement_ticks), self.next_day)
            for name, one in state.instruments.items()
            if one.schedule is not None and one.holders
        }
        self.scenario = Scenario(state.risk, ticks, expiring, changed=scheduled, charges_order_fees=True)

    def free_funds(self, effect: Effect) -> int:
        """Return an account's available funds after the settlement, without its opening orders."""
        return effect.after.balance - effect.after.margin - self._surviving_fees(effect.account)

    def liquidates(self, effect: Effect) -> bool:
        """Return True if the settlement would list an account for liquidation."""
        account, _, after = effect
        remaining = (position for name, position in account.positions.items() if name not in self.scenario.expiring)
        if not any(position.long.volume or position.short.volume for position in remaining):
            return False
        return settlement.is_underfunded(self._state, after.margin, after.balance, self.free_funds(effect), True)

    def _surviving_fees(self, account: Account) -> int:
        """Return the fees reserved by an account's closing orders that stay live after the settlement.

        Opening orders are not counted, because they are cancelled if the account is short of funds.
        """
        return sum(
            order.frozen_fee
            for order in account.live.values()
            if order.offset != OPEN
            and order.instrument.instrument_id not in self.scenario.expiring
            and not end_reason(order, self.next_day)
        )
