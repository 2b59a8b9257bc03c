"""The client's request and response types, re-exported from `requests` and `qaexchange.bodies`.

Some have an added `receipt`, which identifies the command's Raft log entry.
"""

from __future__ import annotations

from typing import Literal

from qaexchange.bodies import orders
from qaexchange.bodies.accounts import Account as Account
from qaexchange.bodies.accounts import AccountFees as AccountFees
from qaexchange.bodies.accounts import AccountMargin as AccountMargin
from qaexchange.bodies.accounts import AccountRules as AccountRules
from qaexchange.bodies.accounts import Bank as Bank
from qaexchange.bodies.accounts import Fees as Fees
from qaexchange.bodies.accounts import InstrumentMargin as InstrumentMargin
from qaexchange.bodies.accounts import OrderFeeDue as OrderFeeDue
from qaexchange.bodies.admin.cluster import Election as Election
from qaexchange.bodies.admin.managed import TradingDay as TradingDay
from qaexchange.bodies.announcements import Announcement as Announcement
from qaexchange.bodies.announcements import AnnouncementPage as AnnouncementPage
from qaexchange.bodies.conditionals import Bracket as Bracket
from qaexchange.bodies.conditionals import ConditionalOrder as ConditionalOrder
from qaexchange.bodies.conditionals import ConditionalPage as ConditionalPage
from qaexchange.bodies.conditionals import ConditionalStatistics as ConditionalStatistics
from qaexchange.bodies.funds import EquityCurve as EquityCurve
from qaexchange.bodies.funds import EquityPoint as EquityPoint
from qaexchange.bodies.funds import EquityStatistics as EquityStatistics
from qaexchange.bodies.funds import FundsFlow as FundsFlow
from qaexchange.bodies.funds import FundsPage as FundsPage
from qaexchange.bodies.funds import Statement as Statement
from qaexchange.bodies.funds import StatementText as StatementText
from qaexchange.bodies.history import QueryResult as QueryResult
from qaexchange.bodies.limits import Limit as Limit
from qaexchange.bodies.logins import Key as Key
from qaexchange.bodies.logins import MailSent as MailSent
from qaexchange.bodies.logins import NewFactor as NewFactor
from qaexchange.bodies.logins import NewKey as NewKey
from qaexchange.bodies.logins import RecoveryCodes as RecoveryCodes
from qaexchange.bodies.logins import SecondFactor as SecondFactor
from qaexchange.bodies.logins import Session as Session
from qaexchange.bodies.market import Auction as Auction
from qaexchange.bodies.market import DayStatistics as DayStatistics
from qaexchange.bodies.market import Instrument as Instrument
from qaexchange.bodies.market import Level as Level
from qaexchange.bodies.market import Orderbook as Orderbook
from qaexchange.bodies.market import OrderFeeTier as OrderFeeTier
from qaexchange.bodies.market import Quote as Quote
from qaexchange.bodies.market import Tick as Tick
from qaexchange.bodies.nodes import CatalogueEntry as CatalogueEntry
from qaexchange.bodies.nodes import NodeTime as NodeTime
from qaexchange.bodies.orders import CancelAllResult as CancelAllResult
from qaexchange.bodies.orders import DryRun as DryRun
from qaexchange.bodies.orders import Fill as Fill
from qaexchange.bodies.orders import Order as Order
from qaexchange.bodies.orders import OrderPage as OrderPage
from qaexchange.bodies.pages import Page as Page
from qaexchange.bodies.positions import Lot as Lot
from qaexchange.bodies.positions import Position as Position
from qaexchange.bodies.receipts import Receipt as Receipt
from qaexchange.bodies.trades import PublicTrade as PublicTrade
from qaexchange.bodies.trades import Trade as Trade
from qaexchange.bodies.trades import TradePage as TradePage
from qaexchange.bodies.users import Login as Login
from qaexchange.bodies.users import User as User
from qaexchange.requests import Amount as Amount
from qaexchange.requests import Cancel as Cancel
from qaexchange.requests import CancelAll as CancelAll
from qaexchange.requests import ConditionalOffset as ConditionalOffset
from qaexchange.requests import Direction as Direction
from qaexchange.requests import Modify as Modify
from qaexchange.requests import NewOrder as NewOrder
from qaexchange.requests import Offset as Offset
from qaexchange.requests import OrderRequest as OrderRequest
from qaexchange.requests import PriceType as PriceType
from qaexchange.requests import SelfTradeMode as SelfTradeMode
from qaexchange.requests import TimeCondition as TimeCondition
from qaexchange.requests import VolumeCondition as VolumeCondition

Period = Literal["3s", "1m", "5m", "15m", "30m", "60m", "1d"]


class OrderResult(orders.OrderResult):
    __doc__ = orders.OrderResult.__doc__

    receipt: Receipt | None = None
