"""The access rule of each action that more than one protocol offers.

An action needs the same permission over REST, `/ws`, DIFF and FIX, so they all take its rule from here. The CTP front
is a client of REST and `/ws`. An action that only REST offers has its rule in its route.
"""

from __future__ import annotations

from typing import Final

from api.access.identity.permissions import Allow, P, any_of

PLACE_ORDER: Final = any_of(P.TRADE)
CANCEL_ORDER: Final = any_of(P.CANCEL_ORDER)
MODIFY_ORDER: Final = any_of(P.MODIFY_ORDER)
USE_CONDITIONALS: Final = any_of(P.CONDITIONAL_ORDER)  # place, modify or cancel one
MOVE_MONEY: Final = any_of(P.TRANSFER, P.DEPOSIT_WITHDRAW)

VIEW_ACCOUNT: Final = any_of(P.VIEW_OWN_ACCOUNT, P.VIEW_ALL_ACCOUNTS)
VIEW_POSITIONS: Final = any_of(P.VIEW_OWN_POSITIONS, P.VIEW_ALL_POSITIONS)
VIEW_ORDERS: Final = any_of(P.VIEW_OWN_ORDERS, P.VIEW_ALL_ORDERS)
VIEW_TRADES: Final = any_of(P.VIEW_OWN_TRADES, P.VIEW_ALL_TRADES)
VIEW_MARKET: Final = Allow([P.VIEW_MARKET_DATA], market_data=True)
VIEW_KLINES: Final = any_of(P.VIEW_KLINE, P.VIEW_MARKET_DATA)

VIEW_ALL_ORDERS: Final = any_of(P.VIEW_ALL_ORDERS)
VIEW_ALL_TRADES: Final = any_of(P.VIEW_ALL_TRADES)
VIEW_RISK: Final = any_of(P.VIEW_RISK)
