"""During a roll, an old month that the strategy also trades by name holds two positions: the product's and its own.

The exchange sees only their sum, so it cannot keep the product's orders from closing the month's own lots. One rule
does that here: the product's orders never add up to more than its lots, and each counts until it has ended. Sending a
cancel frees nothing, because the order may fill first, or the exchange may reject the cancel.
"""

from __future__ import annotations

from collections.abc import Iterable
from typing import TYPE_CHECKING

from msgspec.structs import replace

from qaexchange.strategy.host import Change, Request, Watch
from qaexchange.strategy.records import Order

if TYPE_CHECKING:
    from qaexchange.strategy.trader import Trader


class NamedMonths:
    """Keeps the orders of a product's exits, stops and roll within its lots in a named month."""

    def __init__(self, trader: Trader) -> None:
        self._trader = trader
        self.held: dict[Order, list[Request]] = {}  # the exits that wait for a cancel, each with its requests
        self._raised: dict[Order, int] = {}  # the larger volume of each exit whose modification is unconfirmed

    def product_orders(self, old: Watch) -> list[Order]:
        """Return the live orders of the product's roll, stops and exits in its old month, if that month is named."""
        move = self._trader.rolling.moves.get(old)
        if move is None or old is not move.old or not old.named:
            return []
        return [order for order in (*move.exits, old.rolling_order) if order and order.alive]

    def is_roll_waiting(self, old: Watch) -> bool:
        """Return True if a product's lots cannot leave a named month yet. The month's target then leaves them alone.

        Otherwise its order also does the roll's closing, which saves selling lots and buying them again.
        """
        move = self._trader.rolling.moves.get(old)
        if move is None or old is not move.old or not old.named or not old.carry:
            return False
        return move.is_delayed or self._trader.host.quote(move.new, old.carry < 0) is None

    def own_missing(self, old: Watch, target: int) -> int:
        """Return the lots that a month's target may trade beside a waiting roll.

        Positions are net, so it cannot open the side that is opposite to the product's lots.
        """
        is_opposite = target * old.carry > 0
        own_lots = old.position + old.carry
        return -own_lots if is_opposite else target - own_lots

    def product_share(self, old: Watch, volume: int) -> int:
        """Return the part of `volume` that a product may close in its old month now."""
        if not old.named:
            return volume
        return min(volume, self._free_lots(old, self.product_orders(old)))

    def fits_exit(self, old: Watch, volume: int) -> bool:
        """Return True if the strategy's own exit may go to the old month, instead of waiting for the roll.

        It may replace the orders that are being cancelled, as it may in any month. `send` holds it until they end.
        """
        remaining = [order for order in self.product_orders(old) if not self._trader.is_being_cancelled(order)]
        return not old.named or volume <= self._free_lots(old, remaining)

    def _free_lots(self, old: Watch, orders: Iterable[Order]) -> int:
        reserved = sum(max(order.volume, self._raised.get(order, 0)) - order.filled_volume for order in orders)
        return max(0, abs(old.carry) - reserved)

    def _sent_orders(self, old: Watch) -> list[Order]:
        return [order for order in self.product_orders(old) if order not in self.held]

    def send(self, request: Request) -> None:
        """Pass a request on. A product's exit waits until its lots are free, and cannot grow beyond them."""
        order = request.order
        if order in self.held:
            self.held[order].append(request)
            return
        old = self._trader.watches[order.instrument_id]
        sent = self._sent_orders(old)
        if order in sent:
            sent.remove(order)
            most_lots = order.filled_volume + self._free_lots(old, sent)
            if request.new is not None and order.volume > most_lots:
                self.held[order] = [request]
                return
            if request.volume is not None and request.volume > order.volume:
                if request.volume > most_lots:  # in any other month, the exchange would reject it
                    self._trader.log(
                        f"rejected: an exit cannot grow to {request.volume} lots, "
                        f"because the product has only {most_lots} for it in {old.month}"
                    )
                    return
                self._raised[order] = max(request.volume, self._raised.get(order, 0))
        self._trader.rolling.send(request)

    def release(self) -> list[Change]:
        """Send the held exits whose cancels are confirmed, for at most the lots that the product has left.

        Return the changes of those that were cancelled, or have no lots left.
        """
        trader = self._trader
        self._raised = {order: lots for order, lots in self._raised.items() if order.alive and order.volume < lots}
        self.held = {order: requests for order, requests in self.held.items() if order.alive}
        ended = []
        for order, requests in list(self.held.items()):
            old = trader.watches[order.instrument_id]
            sent = self._sent_orders(old)
            lots = min(order.volume, self._free_lots(old, sent))
            if trader.is_being_cancelled(order):
                ended.append(Change(order, "Cancelled", order.volume, 0, order.price, "by_client"))
            elif lots < order.volume and any(map(trader.is_being_cancelled, sent)):
                continue
            elif not lots:
                ended.append(Change(order, "Cancelled", order.volume, 0, order.price, "no_position"))
            else:
                self._send_held(requests, lots)
        for change in ended:
            del self.held[change.order]
        return ended

    def _send_held(self, requests: list[Request], lots: int) -> None:
        first = requests[0]
        assert first.new is not None
        if lots < first.order.volume:
            self._trader.log(
                f"reduced an exit from {first.order.volume} to {lots} lots, "
                f"because the product has no more in {first.order.instrument_id}"
            )
        first.order.volume = lots
        first.new = replace(first.new, volume=lots)
        del self.held[first.order]
        self._trader.list_last(first.order)
        for request in requests:
            self.send(request)
