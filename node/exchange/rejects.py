"""The rejection codes of the exchange, and the only source of business error codes.

Ranges: 1000 risk and validation, 2000 accounts and funds, 3000 orders, 4000 matching and sessions, 6000 settlement and
liquidation, 6100 contests. Clients depend on the numbers, so none changes its meaning and unused ones (2001) are not
reassigned.
"""

from __future__ import annotations

from typing import Final, NamedTuple

from node.exchange.messages import Message, encode


class Refused(Exception):
    """Raised to reject a command. The state is unchanged, except that the rejection may be stored under the command's
    idempotency key.
    """

    def __init__(self, reject: Reject, detail: Message | str) -> None:
        message = detail if isinstance(detail, Message) else Message("plain_text", text=detail)
        super().__init__(message.code)
        self.reject = reject
        self.message = message

    @property
    def detail(self) -> str:
        """The rejection's message, encoded as a code and values. `node.views.messages` turns it into a sentence."""
        message = self.message
        return str(message.values["text"]) if message.code == "plain_text" else encode(message)


class Reject(NamedTuple):
    """A rejection reason: its code, its symbolic name, and its title in English and Chinese."""

    code: int
    name: str
    message: str
    message_zh: str


INSUFFICIENT_FUNDS: Final = Reject(1001, "INSUFFICIENT_FUNDS", "insufficient funds", "可用资金不足")
POSITION_LIMIT: Final = Reject(
    1002, "POSITION_LIMIT", "the position limit of the instrument is exceeded", "超出持仓限额"
)
ORDER_AMOUNT_TOO_LARGE: Final = Reject(
    1003, "ORDER_AMOUNT_TOO_LARGE", "the turnover of the order is too large", "委托金额过大"
)
RISK_RATIO_TOO_HIGH: Final = Reject(
    1004, "RISK_RATIO_TOO_HIGH", "the risk ratio is too high to open positions", "风险度过高，禁止开仓"
)
SELF_TRADE: Final = Reject(1005, "SELF_TRADE", "the order would trade with the same user's order", "自成交")
ACCOUNT_NOT_FOUND: Final = Reject(1006, "ACCOUNT_NOT_FOUND", "no such account", "账户不存在")
INSTRUMENT_NOT_FOUND: Final = Reject(1007, "INSTRUMENT_NOT_FOUND", "no such instrument", "合约不存在")
BAD_ORDER_PARAMETERS: Final = Reject(1008, "BAD_ORDER_PARAMETERS", "invalid order parameters", "委托参数错误")
PRICE_OFF_TICK: Final = Reject(
    1009, "PRICE_OFF_TICK", "the price is not a multiple of the tick", "价格不是最小变动价位的整数倍"
)
PRICE_OUTSIDE_LIMITS: Final = Reject(
    1010, "PRICE_OUTSIDE_LIMITS", "the price is outside the price limits", "价格超出涨跌停板"
)
VOLUME_OUTSIDE_LIMITS: Final = Reject(
    1011, "VOLUME_OUTSIDE_LIMITS", "the volume is outside the lot limits", "委托手数超出限制"
)
TOO_MANY_ORDERS: Final = Reject(1012, "TOO_MANY_ORDERS", "too many live orders", "挂单数量超出限制")
BAD_RISK_PARAMETERS: Final = Reject(1014, "BAD_RISK_PARAMETERS", "invalid risk parameters", "风控参数错误")
ACCOUNT_RULE: Final = Reject(1015, "ACCOUNT_RULE", "a rule of the account forbids the order", "账户规则禁止该委托")

ACCOUNT_FROZEN: Final = Reject(2002, "ACCOUNT_FROZEN", "the account is frozen", "账户已冻结")
DEPOSIT_FAILED: Final = Reject(2003, "DEPOSIT_FAILED", "the amount cannot be deposited", "入金失败")
WITHDRAWAL_FAILED: Final = Reject(2004, "WITHDRAWAL_FAILED", "the amount exceeds what may be withdrawn", "出金失败")
INSUFFICIENT_POSITION: Final = Reject(2005, "INSUFFICIENT_POSITION", "not enough free lots to close", "可平持仓不足")
BAD_AMOUNT: Final = Reject(2006, "BAD_AMOUNT", "the amount must be positive and within bounds", "金额错误")
USER_NOT_FOUND: Final = Reject(2007, "USER_NOT_FOUND", "no such user", "用户不存在")
USERNAME_TAKEN: Final = Reject(2008, "USERNAME_TAKEN", "the user name is taken", "用户名已被占用")
TOO_MANY_ACCOUNTS: Final = Reject(2009, "TOO_MANY_ACCOUNTS", "too many accounts for one user", "账户数量超出限制")
BAD_USER_PARAMETERS: Final = Reject(2010, "BAD_USER_PARAMETERS", "invalid user parameters", "用户参数错误")
BAD_ACCOUNT_PARAMETERS: Final = Reject(2011, "BAD_ACCOUNT_PARAMETERS", "invalid account parameters", "账户参数错误")
ACCOUNT_CLOSED: Final = Reject(2012, "ACCOUNT_CLOSED", "the account is closed", "账户已销户")
ACCOUNT_NOT_EMPTY: Final = Reject(
    2013, "ACCOUNT_NOT_EMPTY", "the account still holds positions, orders or money", "账户仍有持仓、挂单或资金"
)
USER_FROZEN: Final = Reject(2014, "USER_FROZEN", "the user is frozen or deleted", "用户已冻结或注销")
CONTACT_TAKEN: Final = Reject(
    2015, "CONTACT_TAKEN", "the phone number or e-mail address belongs to another user", "手机号或邮箱已被占用"
)
ACCOUNT_HAS_ORDERS: Final = Reject(2016, "ACCOUNT_HAS_ORDERS", "the account has live orders", "账户仍有挂单")
ANNOUNCEMENT_NOT_FOUND: Final = Reject(2017, "ANNOUNCEMENT_NOT_FOUND", "no such announcement", "公告不存在")
BAD_ANNOUNCEMENT: Final = Reject(2018, "BAD_ANNOUNCEMENT", "invalid announcement", "公告参数错误")
BAD_SESSION: Final = Reject(2019, "BAD_SESSION", "invalid cancel-on-disconnect settings", "会话参数错误")
SESSION_NOT_ARMED: Final = Reject(
    2020, "SESSION_NOT_ARMED", "cancel-on-disconnect is not enabled", "会话未启用断线撤单"
)
DEBT: Final = Reject(2021, "DEBT", "the user owes money", "用户有欠款")
RIGHTS_ENDED: Final = Reject(
    2030,
    "RIGHTS_ENDED",
    "your password, your roles or your login changed before this took effect; log in and try again",
    "请求生效前您的密码、角色或登录状态已变更，请重新登录后再试",
)
LOGIN_NOT_FOUND: Final = Reject(2031, "LOGIN_NOT_FOUND", "no such session", "会话不存在")
KEY_NOT_FOUND: Final = Reject(2032, "KEY_NOT_FOUND", "no such API key", "密钥不存在")
BAD_KEY: Final = Reject(2033, "BAD_KEY", "invalid API key parameters", "密钥参数错误")
FACTOR_NOT_FOUND: Final = Reject(
    2034, "FACTOR_NOT_FOUND", "two-factor authentication is not enabled", "用户未设置双重验证"
)
BAD_FACTOR: Final = Reject(2035, "BAD_FACTOR", "invalid two-factor settings", "双重验证参数错误")
CODE_USED: Final = Reject(
    2036, "CODE_USED", "the code was already used; wait for the next one", "该验证码已使用，请等待下一个"
)
NOT_A_CUSTOMER: Final = Reject(2037, "NOT_A_CUSTOMER", "this is not allowed for that user", "不能对该用户执行此操作")

ORDER_NOT_FOUND: Final = Reject(3001, "ORDER_NOT_FOUND", "no such order", "委托不存在")
ORDER_NOT_CANCELLABLE: Final = Reject(3002, "ORDER_NOT_CANCELLABLE", "the order is finished", "委托状态不允许撤单")
ORDER_NOT_MODIFIABLE: Final = Reject(
    3003, "ORDER_NOT_MODIFIABLE", "the order is finished or the change is empty", "委托状态不允许改单"
)
REQUEST_ID_REUSED: Final = Reject(
    3004,
    "REQUEST_ID_REUSED",
    "the id was used for a different request, or is too far behind in its sequence",
    "请求编号已被不同内容的请求使用，或在其序列中已过旧",
)
REQUEST_MEMORY_FULL: Final = Reject(
    3005, "REQUEST_MEMORY_FULL", "too many request ids within a minute; send fewer, or without an id", "请求编号过多"
)
CONDITIONAL_NOT_FOUND: Final = Reject(3006, "CONDITIONAL_NOT_FOUND", "no such conditional order", "条件单不存在")
CONDITIONAL_ENDED: Final = Reject(
    3007, "CONDITIONAL_ENDED", "the conditional order is triggered or ended", "条件单已触发或已结束"
)
TOO_MANY_CONDITIONALS: Final = Reject(
    3008, "TOO_MANY_CONDITIONALS", "too many pending conditional orders on the account", "条件单数量超出限制"
)
BAD_CONDITION: Final = Reject(3009, "BAD_CONDITION", "invalid conditional order", "条件单参数错误")
TOO_MUCH_AT_ONCE: Final = Reject(
    3010, "TOO_MUCH_AT_ONCE", "too much work was requested at once; retry shortly", "同时处理的请求过多，请稍后重试"
)

INSTRUMENT_NOT_TRADING: Final = Reject(
    4001, "INSTRUMENT_NOT_TRADING", "the instrument is not trading", "合约不在交易状态"
)
INSTRUMENT_EXISTS: Final = Reject(4002, "INSTRUMENT_EXISTS", "the instrument is listed already", "合约已存在")
BAD_INSTRUMENT: Final = Reject(4003, "BAD_INSTRUMENT", "invalid instrument terms", "合约参数错误")
SESSION_CLOSED: Final = Reject(
    4004, "SESSION_CLOSED", "orders are not accepted in this trading phase", "当前交易状态不接受报单"
)
CANCEL_NOT_ALLOWED: Final = Reject(
    4005, "CANCEL_NOT_ALLOWED", "cancels are not accepted in this trading phase", "当前交易状态不允许撤单"
)
NOT_IN_AUCTION: Final = Reject(
    4006, "NOT_IN_AUCTION", "this kind of order is not accepted in a call auction", "集合竞价不接受该类委托"
)
AUCTION_ONLY: Final = Reject(
    4007, "AUCTION_ONLY", "this kind of order is accepted in a call auction only", "该类委托仅限集合竞价"
)
INSTRUMENT_HELD: Final = Reject(
    4008, "INSTRUMENT_HELD", "accounts still hold positions or orders in the instrument", "合约仍有持仓或挂单"
)
CALENDAR_NOT_FOUND: Final = Reject(4009, "CALENDAR_NOT_FOUND", "no such session calendar", "交易日历不存在")
BAD_CALENDAR: Final = Reject(4010, "BAD_CALENDAR", "invalid session calendar", "交易日历参数错误")
INSTRUMENT_CHANGED: Final = Reject(
    4011, "INSTRUMENT_CHANGED", "the instrument was changed by another request", "合约已被修改"
)
INSTRUMENT_NOT_LISTED: Final = Reject(
    4012, "INSTRUMENT_NOT_LISTED", "the instrument is not listed yet, delisted or expired", "合约未上市、已摘牌或已到期"
)
BAD_SNAPSHOT: Final = Reject(4040, "BAD_SNAPSHOT", "invalid market snapshot", "行情快照无效")
SNAPSHOT_OUT_OF_ORDER: Final = Reject(
    4041, "SNAPSHOT_OUT_OF_ORDER", "this is not the next market snapshot", "行情快照顺序错误"
)
BAD_PLAYBACK: Final = Reject(4042, "BAD_PLAYBACK", "invalid playback parameters", "回放参数错误")
PLAYBACK_REFUSED: Final = Reject(
    4043, "PLAYBACK_REFUSED", "this exchange cannot play the recording", "本交易所无法回放该行情"
)
NO_PLAYBACK: Final = Reject(4044, "NO_PLAYBACK", "no recording is being played", "当前没有行情回放")
BAD_GENERATOR: Final = Reject(4048, "BAD_GENERATOR", "invalid market generator parameters", "模拟行情参数错误")
GENERATOR_REFUSED: Final = Reject(
    4049, "GENERATOR_REFUSED", "the market generator cannot do this now", "模拟行情当前无法执行此操作"
)
BAD_IMPORT: Final = Reject(4080, "BAD_IMPORT", "invalid bars or ticks", "导入的行情数据有误")

SETTLEMENT_PRICE_MISSING: Final = Reject(
    6001, "SETTLEMENT_PRICE_MISSING", "settlement prices are missing", "结算价未设置"
)
SETTLEMENT_FAILED: Final = Reject(6002, "SETTLEMENT_FAILED", "the day cannot be settled now", "结算失败")
LIQUIDATION_FAILED: Final = Reject(
    6003, "LIQUIDATION_FAILED", "there is nothing to liquidate, or a liquidation is in progress", "强平失败"
)
WRONG_TRADING_DAY: Final = Reject(6004, "WRONG_TRADING_DAY", "this is not the open trading day", "交易日错误")
SETTLEMENT_IN_PROGRESS: Final = Reject(
    6005, "SETTLEMENT_IN_PROGRESS", "the trading day is being settled; retry shortly", "结算进行中"
)
BAD_SETTLEMENT_PRICE: Final = Reject(6006, "BAD_SETTLEMENT_PRICE", "invalid settlement price", "结算价错误")
BAD_RULES_LEVEL: Final = Reject(
    6007, "BAD_RULES_LEVEL", "the rules cannot be raised to this level", "无法切换到该规则级别"
)
RULES_NOT_RAISED: Final = Reject(
    6008, "RULES_NOT_RAISED", "this needs a later level of the exchange's rules", "需要更高的规则级别"
)
COMMAND_BLOCKED: Final = Reject(
    6009, "COMMAND_BLOCKED", "the exchange cannot execute this request", "交易所无法执行该请求"
)
BAD_CORRECTION: Final = Reject(6020, "BAD_CORRECTION", "invalid correction", "更正参数错误")
CORRECTION_REFUSED: Final = Reject(
    6021, "CORRECTION_REFUSED", "this correction is not possible now", "当前无法执行该更正"
)
PAYMENT_ALREADY_BOOKED: Final = Reject(
    6022, "PAYMENT_ALREADY_BOOKED", "another administrator has booked this payment", "该款项已由其他管理员入账"
)
EQUAL_PAYMENT_BOOKED: Final = Reject(6023, "EQUAL_PAYMENT_BOOKED", "the payment may be a duplicate", "该款项可能重复")
HALT_CHANGED: Final = Reject(6024, "HALT_CHANGED", "another halt of the market is in force", "市场已再次暂停")
PREVIEW_OUTDATED: Final = Reject(
    6025, "PREVIEW_OUTDATED", "the request would do more than its preview showed", "该请求的影响已超出预览"
)
BLOCK_CHANGED: Final = Reject(6026, "BLOCK_CHANGED", "another freeze or stop is in force", "冻结或停止状态已变更")
TRADE_NOT_FOUND: Final = Reject(6030, "TRADE_NOT_FOUND", "no such trade on the open trading day", "当前交易日无此成交")
TRADE_ALREADY_BUSTED: Final = Reject(6031, "TRADE_ALREADY_BUSTED", "the trade was already busted", "该成交已被取消")
BUSTED_LOTS_CLOSED: Final = Reject(
    6032, "BUSTED_LOTS_CLOSED", "the lots that the trade opened were closed since", "该成交所开仓位已被平仓"
)
BUST_REJECTED: Final = Reject(6033, "BUST_REJECTED", "the trade cannot be busted", "无法取消该成交")
CORRECTION_OUTDATED: Final = Reject(
    6034, "CORRECTION_OUTDATED", "the market changed while the correction was prepared", "准备更正期间市场已变化"
)
SETTLEMENT_FINAL: Final = Reject(
    6035, "SETTLEMENT_FINAL", "the settlement price can no longer be corrected", "结算价已无法更正"
)
CONTEST_NOT_FOUND: Final = Reject(6100, "CONTEST_NOT_FOUND", "no such contest", "比赛不存在")
BAD_CONTEST: Final = Reject(6101, "BAD_CONTEST", "invalid contest parameters", "比赛参数错误")
CONTEST_CONFLICT: Final = Reject(
    6102, "CONTEST_CONFLICT", "the contest does not allow this now", "比赛当前不允许该操作"
)
CONTEST_NOT_OPEN: Final = Reject(6103, "CONTEST_NOT_OPEN", "the contest is not open", "比赛未在进行中")
NOT_IN_CONTEST: Final = Reject(
    6104, "NOT_IN_CONTEST", "the instrument is not part of the contest", "该合约不在比赛范围内"
)
CONTEST_ACCOUNT: Final = Reject(6105, "CONTEST_ACCOUNT", "not allowed for a contest account", "比赛账户不允许该操作")

BY_CODE: Final[dict[int, Reject]] = {
    reject.code: reject
    for reject in (
        INSUFFICIENT_FUNDS, POSITION_LIMIT, ORDER_AMOUNT_TOO_LARGE, RISK_RATIO_TOO_HIGH, SELF_TRADE, ACCOUNT_NOT_FOUND,
        INSTRUMENT_NOT_FOUND, BAD_ORDER_PARAMETERS, PRICE_OFF_TICK, PRICE_OUTSIDE_LIMITS, VOLUME_OUTSIDE_LIMITS,
        TOO_MANY_ORDERS, BAD_RISK_PARAMETERS, ACCOUNT_FROZEN, DEPOSIT_FAILED, WITHDRAWAL_FAILED, INSUFFICIENT_POSITION,
        BAD_AMOUNT, USER_NOT_FOUND, USERNAME_TAKEN, TOO_MANY_ACCOUNTS, BAD_USER_PARAMETERS, BAD_ACCOUNT_PARAMETERS,
        ACCOUNT_CLOSED, ACCOUNT_NOT_EMPTY, USER_FROZEN, CONTACT_TAKEN, ACCOUNT_HAS_ORDERS, ANNOUNCEMENT_NOT_FOUND,
        BAD_ANNOUNCEMENT, BAD_SESSION, SESSION_NOT_ARMED, DEBT, ORDER_NOT_FOUND, ACCOUNT_RULE,
        RIGHTS_ENDED, LOGIN_NOT_FOUND, KEY_NOT_FOUND, BAD_KEY, FACTOR_NOT_FOUND, BAD_FACTOR, CODE_USED, NOT_A_CUSTOMER,
        ORDER_NOT_CANCELLABLE, ORDER_NOT_MODIFIABLE, REQUEST_ID_REUSED,
        REQUEST_MEMORY_FULL, CONDITIONAL_NOT_FOUND, CONDITIONAL_ENDED, TOO_MANY_CONDITIONALS, BAD_CONDITION,
        TOO_MUCH_AT_ONCE, BAD_IMPORT,
        BAD_SNAPSHOT, SNAPSHOT_OUT_OF_ORDER, BAD_PLAYBACK, PLAYBACK_REFUSED, NO_PLAYBACK,
        BAD_GENERATOR, GENERATOR_REFUSED,
        INSTRUMENT_NOT_TRADING, INSTRUMENT_EXISTS, BAD_INSTRUMENT, SESSION_CLOSED, CANCEL_NOT_ALLOWED, NOT_IN_AUCTION,
        AUCTION_ONLY, INSTRUMENT_HELD, CALENDAR_NOT_FOUND, BAD_CALENDAR, INSTRUMENT_CHANGED, INSTRUMENT_NOT_LISTED,
        SETTLEMENT_PRICE_MISSING, SETTLEMENT_FAILED, LIQUIDATION_FAILED, WRONG_TRADING_DAY, SETTLEMENT_IN_PROGRESS,
        BAD_SETTLEMENT_PRICE, BAD_RULES_LEVEL, RULES_NOT_RAISED, BAD_CORRECTION, CORRECTION_REFUSED,
        CONTEST_NOT_FOUND, BAD_CONTEST, CONTEST_CONFLICT, CONTEST_NOT_OPEN, NOT_IN_CONTEST, CONTEST_ACCOUNT,
        PAYMENT_ALREADY_BOOKED,
        EQUAL_PAYMENT_BOOKED,
        HALT_CHANGED, PREVIEW_OUTDATED, BLOCK_CHANGED,
        TRADE_NOT_FOUND, TRADE_ALREADY_BUSTED, BUSTED_LOTS_CLOSED, BUST_REJECTED, CORRECTION_OUTDATED, SETTLEMENT_FINAL,
        COMMAND_BLOCKED,
    )
}  # fmt: skip
