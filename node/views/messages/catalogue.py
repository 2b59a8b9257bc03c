"""The English and Chinese sentence of every message code. Reword them freely: no state hash contains them.

Placeholders are those of `str.format`. `!r` quotes text that a user supplied; `:time` shows nanoseconds since the epoch
as a date and time, `:ms` nanoseconds as milliseconds, and `:clock` seconds since midnight as a time of day.
"""

from __future__ import annotations

from typing import Final

SENTENCES: Final[dict[str, tuple[str, str]]] = {
    "account_already_opened": (
        "{username} has already opened {account_id} with request_id {request_id!r}; a second account needs another "
        "request_id",
        "{username} 已用编号 {request_id!r} 开立账户 {account_id}，开立另一个账户请使用新的编号",
    ),
    "account_already_owned": (
        "account {account_id} already belongs to user {user_id}",
        "账户 {account_id} 已属于用户 {user_id}",
    ),
    "account_closed": (
        "account {account_id} is closed; use another account",
        "账户 {account_id} 已销户，请使用其他账户",
    ),
    "account_conditionals_full": (
        "account {account_id} has {count} pending conditional orders and has reached its limit; cancel some first",
        "账户 {account_id} 已有 {count} 笔未触发的条件单，达到上限，请先撤销",
    ),
    "account_funds_frozen": (
        "account {account_id} has a {kind} freeze (reason: {reason!r}); ask an administrator to lift it",
        "账户 {account_id} 已被冻结（类型 {kind}，原因：{reason!r}），请联系管理员解冻",
    ),
    "account_has_orders": (
        "account {account_id} has {live} open orders and {pending} pending conditional orders; cancel them first",
        "账户 {account_id} 仍有 {live} 笔挂单和 {pending} 笔未触发的条件单，请先撤销",
    ),
    "account_ids_full": (
        "account {account_id} has reached the limit of {most} stored request IDs (idempotency keys)",
        "账户 {account_id} 保留的请求编号已达上限 {most} 个",
    ),
    "account_name_invalid": (
        (
            "account_name must be 1 to {most} characters long, with no control characters and no leading or trailing "
            "spaces"
        ),
        "账户名称须为 1 至 {most} 个字符，不能包含控制字符，首尾不能有空格",
    ),
    "account_not_empty": (
        "account {account_id} still has {left}; it must be empty before it is closed",
        "账户 {account_id} 仍有{left}，清空后才能销户",
    ),
    "account_not_found": ("account_id {account_id!r} does not exist", "账户 {account_id!r} 不存在"),
    "account_orders_full": (
        "account {account_id} has {count} open orders and has reached its limit; cancel some first",
        "账户 {account_id} 已有 {count} 笔挂单，达到上限，请先撤单",
    ),
    "account_rules_need_upgrade": (
        "daily_loss, total_lots and allowed_products need rules level 16, but the cluster has level {level}; run "
        "`qaexchange upgrade`",
        "账户规则需要第 16 级规则，当前为第 {level} 级，请运行 `qaexchange upgrade`",
    ),
    "account_type_unknown": ("account_type {value} is not a known account type", "账户类型 {value} 无效"),
    "adjusted_balance_range": (
        "the balance would be {balance} yuan, but must stay between -{most} and {most}",
        "调整后权益为 {balance} 元，须在 -{most} 至 {most} 元之间",
    ),
    "adjustment_range": (
        "amount must be between -{most} and {most} yuan and not 0, got {amount}",
        "金额须在 -{most} 至 {most} 元之间且不为 0，实际为 {amount} 元",
    ),
    "administrator_ids_full": (
        "the administrators have reached the limit of {most} recent request IDs (idempotency keys); retry in a minute",
        "管理员近期的请求编号已达上限 {most} 个，请一分钟后重试",
    ),
    "all_needs_ioc": (
        "volume_condition ALL requires time_condition IOC, got {condition}",
        "成交量类型为 ALL 时，有效期类型须为 IOC，实际为 {condition}",
    ),
    "allowed_products_invalid": (
        "allowed_products must have at most {most} products, each of 1 to {length} printable characters",
        "允许的品种最多 {most} 个，每个为 1 至 {length} 个可打印字符",
    ),
    "amount_range": (
        "amount must be between {least} and {most} yuan, got {amount}",
        "金额须在 {least} 至 {most} 元之间，实际为 {amount} 元",
    ),
    "announcement_expiry_past": (
        "the expiry time {expires_ns:time} must be later than the current time {now_ns:time}",
        "过期时间 {expires_ns:time} 须晚于当前时间 {now_ns:time}",
    ),
    "announcement_kind_unknown": ("{value} is not a known announcement type", "公告类型 {value} 无效"),
    "announcement_not_found": (
        "announcement {announcement_id} does not exist or is no longer stored",
        "公告 {announcement_id} 不存在或已被清除",
    ),
    "announcement_withdrawn": (
        "announcement {announcement_id} was already withdrawn",
        "公告 {announcement_id} 已被撤回",
    ),
    "announcements_full": (
        "the limit of {most} active announcements is reached; withdraw one first",
        "生效中的公告已达上限 {most} 条，请先撤回一条",
    ),
    "armed_sessions_full": (
        "user {user_id} has reached the limit of {most} sessions with cancel-on-disconnect",
        "用户 {user_id} 启用断线撤单的会话已达上限 {most} 个",
    ),
    "auction_ioc": (
        "time_condition IOC is only accepted during continuous trading",
        "有效期类型 IOC 仅限连续竞价阶段使用",
    ),
    "auction_no_cancel_all": (
        "none of the {count} orders can be cancelled until their call auction has matched",
        "集合竞价撮合完成前，这 {count} 笔委托均不能撤销",
    ),
    "auction_no_cancels": (
        "orders on {instrument_id} cannot be cancelled until its call auction has matched",
        "合约 {instrument_id} 的集合竞价撮合完成前不能撤单",
    ),
    "auction_no_changes": (
        "orders on {instrument_id} cannot be modified or cancelled until its call auction has matched",
        "合约 {instrument_id} 的集合竞价撮合完成前不能改单或撤单",
    ),
    "auction_post_only": ("post_only is only accepted during continuous trading", "只挂单委托仅限连续竞价阶段使用"),
    "auction_price_type": (
        "a call auction accepts only LIMIT orders, got price_type {price_type}",
        "集合竞价只接受限价单，实际价格类型为 {price_type}",
    ),
    "auction_volume_condition": (
        "volume_condition {condition} is only accepted during continuous trading",
        "成交量类型 {condition} 仅限连续竞价阶段使用",
    ),
    "balance_out_of_range": (
        "the resulting balance of {balance} yuan would be outside the supported range",
        "入金后的权益 {balance} 元超出系统支持的范围",
    ),
    "bands_need_upgrade": (
        "price bands need rules level 4, but the cluster is at level {level}; run `qaexchange upgrade`",
        "价格保护带需要规则级别 4，当前级别为 {level}，请运行 `qaexchange upgrade`",
    ),
    "bank_invalid": (
        "bank must be at most {most} characters long, with no control characters and no leading or trailing spaces",
        "银行名称不能超过 {most} 个字符，不能包含控制字符，首尾不能有空格",
    ),
    "book_side_full": (
        (
            "this side of the {instrument_id} order book already holds {taken} orders, which limits each user to "
            "{most}, and this user has {own}; cancel some, or send the order as IOC"
        ),
        "合约 {instrument_id} 该方向已有 {taken} 笔挂单，此时每个用户最多 {most} 笔，该用户已有 {own} 笔，"
        "请先撤单或改用 IOC 委托",
    ),
    "bracket_empty": ("a bracket needs a stop_loss price, a take_profit price or both", "请至少填写止损价或止盈价之一"),
    "bracket_entry_ended": (
        "the opening order ended with no filled lots left for this stop loss or take profit to protect",
        "开仓委托已结束，没有需要保护的持仓",
    ),
    "bracket_legs_full": (
        "an account may have {most} stop losses and take profits in {instrument_id}; cancel some first",
        "每个账户在 {instrument_id} 上最多有 {most} 笔止损止盈单，请先撤销",
    ),
    "bracket_must_be_above": ("the {leg} price {price} must be above {reference}", "{leg}价 {price} 须高于{reference}"),
    "bracket_must_be_below": ("the {leg} price {price} must be below {reference}", "{leg}价 {price} 须低于{reference}"),
    "bracket_needs_opening": (
        "only an opening order can have a stop loss or a take profit",
        "只有开仓委托可以设置止损止盈",
    ),
    "bracket_no_liquidity": (
        "the stop loss or take profit found no counterparty {count} times in a row; lots still open: {volume}",
        "连续 {count} 次没有对手盘，仍有 {volume} 手未平",
    ),
    "daily_loss_range": (
        "daily_loss must be between 0 and {most} yuan, got {loss}",
        "单日亏损限额须在 0 至 {most} 元之间，实际为 {loss}",
    ),
    "liquidation_for_loss": (
        "daily loss limit",
        "达到单日亏损限额",
    ),
    "liquidation_needs_higher_limit": (
        "account {account_id} has reached its daily loss limit; raise or remove the limit to end this liquidation",
        "账户 {account_id} 已达到单日亏损限额，提高或取消该限额即可终止强平",
    ),
    "loss_limit_reached": (
        "account {account_id} has reached its daily loss limit of {limit} yuan, and today's loss is now {loss} yuan; "
        "it can only close positions until the next settlement",
        "账户 {account_id} 已达到单日亏损限额 {limit} 元，今日亏损现为 {loss} 元，下次结算前只能平仓",
    ),
    "no_products": (
        "none",
        "无",
    ),
    "product_not_allowed": (
        "account {account_id} may not open positions in {product}; its allowed products are: {allowed}",
        "账户 {account_id} 不能在 {product} 开仓，允许的品种：{allowed}",
    ),
    "profit_withheld": (
        "{message}. {withheld} yuan of settled profit are withheld until other traders' debts are paid, or the "
        "insurance fund covers them",
        "{message}。另有 {withheld} 元已结算盈利暂不可取，须待其他交易者还清欠款或风险准备金足以覆盖",
    ),
    "stop_after_liquidation": ("the account is being liquidated", "账户正在强行平仓"),
    "stop_lots_reserved": (
        "other closing orders reserve the lots that were held when it triggered",
        "触发时持有的仓位已被其他平仓委托冻结",
    ),
    "stop_queued_at_limit": (
        "the market is locked, and its order is in the queue at the limit of {price}",
        "行情已封板，其委托正在停板价 {price} 排队",
    ),
    "stop_queued_behind_orders": (
        "other orders have taken the market's lots, and its order is in the queue for new ones",
        "对手盘已被其他委托成交，其委托正在排队等待新的报价",
    ),
    "stop_while_halted": ("the instrument is not trading now", "合约当前不在交易状态"),
    "stop_without_counterparty": ("the book has no counterparty", "当前没有对手盘"),
    "bracket_no_long": ("the account has no long position in {instrument_id}", "账户没有 {instrument_id} 的多头持仓"),
    "bracket_no_short": ("the account has no short position in {instrument_id}", "账户没有 {instrument_id} 的空头持仓"),
    "bracket_other_leg": (
        "the linked stop loss or take profit order has already closed these lots",
        "同组的另一笔止损止盈单已平仓",
    ),
    "bracket_position_closed": (
        "the position that this stop loss or take profit protected was closed",
        "持仓已平",
    ),
    "bracket_replaced": (
        "replaced by a new stop loss or take profit order",
        "已被新的止损止盈替换",
    ),
    "bracket_volume_fixed": (
        (
            "the volume of a stop loss or take profit cannot be modified, because it follows the position; attach a "
            "new bracket with the replace option instead"
        ),
        "止损止盈的手数跟随持仓；如需修改，请重新设置",
    ),
    "bust_before_upgrade": (
        (
            "trade {trade_id} was made before the exchange was upgraded to rules level 7; correct it with a cash "
            "adjustment"
        ),
        "成交 {trade_id} 发生在升级到规则级别 7 之前，请改用资金调整",
    ),
    "bust_limit": (
        "at most {most} trades can be busted on one trading day; use cash adjustments",
        "每个交易日最多取消 {most} 笔成交，请改用资金调整",
    ),
    "bust_closing_first": (
        "account {account_id} no longer holds the lots of trade {trade_id}; bust the trade that closed them first",
        "账户 {account_id} 已不再持有成交 {trade_id} 的仓位；请先取消平掉该仓位的成交",
    ),
    "bust_lots_closed": (
        (
            "account {account_id} no longer holds the lots of trade {trade_id}; to undo the trade at the price "
            "{price}, the equivalent cash adjustments are {buyer_amount} yuan for {buyer} and {seller_amount} yuan "
            "for {seller}"
        ),
        (
            "账户 {account_id} 已不再持有成交 {trade_id} 的仓位；按价格 {price} 计算，"
            "等效的资金调整为 {buyer} {buyer_amount} 元、{seller} {seller_amount} 元"
        ),
    ),
    "bust_mismatch": (
        (
            "trade {trade_id} is inconsistent with its instrument's current contract terms or daily statistics; "
            "correct it with a cash adjustment"
        ),
        "成交 {trade_id} 与合约当前的条款或统计不符，请改用资金调整",
    ),
    "bust_outdated": (
        (
            "the trade was not busted, because another trade bust or a settlement ran in the meantime; send the "
            "request again"
        ),
        "另一笔成交取消或结算已先执行，请重新发送请求",
    ),
    "bust_repeated": (
        "trade {trade_id} in {instrument_id} can be busted only once",
        "{instrument_id} 的成交 {trade_id} 只能取消一次",
    ),
    "bust_trade_not_found": (
        "{instrument_id} has no trade {trade_id} today; correct a settled trade with a cash adjustment",
        "{instrument_id} 今日没有成交 {trade_id}；已结算的成交请用资金调整更正",
    ),
    "buy_comparison_conflict": (
        "a {condition} buy order cannot use comparison {comparison}; use the opposite comparison",
        "买入的 {condition} 条件单不能使用比较方式 {comparison}，请改用相反的比较方式",
    ),
    "buy_outside_band": (
        (
            "price {price} is above the price band of {instrument_id}; with the last price at {last}, the highest buy "
            "price is {limit}"
        ),
        "价格 {price} 高于合约 {instrument_id} 的价格保护带，最新价为 {last} 时买入价最高为 {limit}",
    ),
    "by_client_order_id": ("client_order_id {client_order_id!r}", "客户端编号为 {client_order_id!r} 的委托"),
    "by_order_id": ("order_id {order_id}", "委托 {order_id}"),
    "calendar_day_empty": (
        "the calendar's day session (field day) must have at least one trading phase",
        "日盘须至少包含一个时段",
    ),
    "calendar_day_not_over": (
        (
            "the trading day of calendar {calendar_id!r} is not over (phase {phase}, with further phases to come); "
            "wait for the close, or end the day now with `qaexchange market force {exchange} closed` or "
            'POST /admin/session/{exchange} and the phase "closed"'
        ),
        "{exchange} 的交易日历 {calendar_id!r} 处于 {phase} 状态，但当日还有后续时段，请等待收盘或强制收盘",
    ),
    "calendar_id_invalid": (
        "calendar_id must be 1 to {most} printable characters, got {calendar_id!r}",
        "日历编号须为 1 至 {most} 个可打印字符，实际为 {calendar_id!r}",
    ),
    "calendar_name_too_long": ("calendar must be at most {most} characters long", "日历编号不能超过 {most} 个字符"),
    "calendar_not_closed": (
        "calendar {calendar_id!r} of {exchange} is in phase {phase}; it must be CLOSED before settlement",
        "{exchange} 的交易日历 {calendar_id!r} 处于 {phase} 状态，收盘后才能结算",
    ),
    "calendar_not_of_exchange": (
        "exchange {exchange} has no calendar {calendar_id!r}",
        "交易所 {exchange} 没有交易日历 {calendar_id!r}",
    ),
    "calendar_of_other_exchange": (
        "calendar {calendar_id!r} belongs to {owner} and cannot be moved to exchange {exchange!r}",
        "交易日历 {calendar_id!r} 属于 {owner}，不能改到交易所 {exchange!r}",
    ),
    "calendar_phase_times": (
        (
            "{field}[{index}] runs from {start:clock} to {end:clock}; it must start before it ends and lie between "
            "{least:clock} and {most:clock}"
        ),
        "{field}[{index}] 从 {start:clock} 到 {end:clock}，开始须早于结束，且须在 {least:clock} 至 {most:clock} 之间",
    ),
    "calendar_phase_unknown": (
        "the phase of {field}[{index}] must be between {least} and {most}, got {phase}",
        "{field}[{index}] 的交易状态须在 {least} 至 {most} 之间，实际为 {phase}",
    ),
    "calendar_phases_overlap": (
        "{field}[{index}] starts at {start:clock}, before the previous phase ends at {end:clock}",
        "{field}[{index}] 于 {start:clock} 开始，早于上一时段的结束时间 {end:clock}",
    ),
    "calendar_too_many_phases": (
        "the calendar's day and night sessions have {count} phases; the limit is {most}",
        "日盘和夜盘共有 {count} 个时段，上限为 {most} 个",
    ),
    "calendars_full": (
        "cannot add calendar {calendar_id!r}; the limit of {most} calendars is reached",
        "交易日历已达上限 {most} 个，无法添加 {calendar_id!r}",
    ),
    "cancelled_by_administrator": (
        "cancelled by an administrator (reason: {reason!r})",
        "已被管理员撤销（原因：{reason!r}）",
    ),
    "cancelled_by_liquidation": ("cancelled by forced liquidation {liquidation_id}", "因强平 {liquidation_id} 被撤销"),
    "change_after_trades": (
        "cannot change {changed} because {lots} lots were traded today; try again after settlement",
        "今日已成交 {lots} 手，无法修改 {changed}，请在结算后再试",
    ),
    "change_running": (
        "a change of terms or settlement prices is being applied; retry shortly",
        "正在应用合约参数或结算价的变更，请稍后重试",
    ),
    "change_while_held": ("cannot change {changed} while {holders}", "无法修改 {changed}：{holders}"),
    "change_with_conditionals": (
        "cannot change {changed} while conditional orders are pending on the instrument",
        "该合约仍有未触发的条件单，无法修改 {changed}",
    ),
    "client_order_id_too_long": (
        "client_order_id must be at most {most} characters long",
        "客户端委托编号不能超过 {most} 个字符",
    ),
    "command_blocked": (
        "this {command} caused an internal error, so the operator has blocked it",
        "该 {command} 曾导致内部错误，已被运维人员屏蔽",
    ),
    "command_needs_upgrade": (
        "{command} is not available at rules level {level}; run `qaexchange upgrade`",
        "规则级别 {level} 不支持 {command}，请运行 `qaexchange upgrade`",
    ),
    "conditional_change_needs_upgrade": (
        (
            "modifying a conditional order needs rules level 4, but the cluster is at level {level}; run `qaexchange "
            "upgrade`"
        ),
        "修改条件单需要规则级别 4，当前级别为 {level}，请运行 `qaexchange upgrade`",
    ),
    "conditional_ended": (
        "conditional order {conditional_id} has status {status}; only a pending one can be changed or cancelled",
        "条件单 {conditional_id} 的状态为 {status}，只有未触发的条件单才能修改或撤销",
    ),
    "conditional_not_found": (
        "account {account_id} has no conditional order {conditional_id}",
        "账户 {account_id} 下找不到条件单 {conditional_id}",
    ),
    "conditional_without_funds": (
        "account {account_id} has no funds and no positions; deposit funds before placing a conditional order",
        "账户 {account_id} 没有资金也没有持仓，请先入金再提交条件单",
    ),
    "connection_not_armed": (
        "cancel-on-disconnect is not enabled for connection {connection!r} of session {session!r}",
        "会话 {session!r} 的连接 {connection!r} 未启用断线撤单",
    ),
    "connection_too_long": ("connection must be at most {most} characters long", "连接标识不能超过 {most} 个字符"),
    "contact_taken": ("{field} {contact!r} belongs to another user", "{field} {contact!r} 已被其他用户使用"),
    "content_control_character": (
        "content must not contain control characters other than newline and tab",
        "内容不能包含换行符和制表符以外的控制字符",
    ),
    "content_length": ("content must be 1 to {most} characters long", "内容须为 1 至 {most} 个字符"),
    "contest_account_fixed": (
        "account {account_id} belongs to a contest, so it allows no deposits, withdrawals or change of owner",
        "账户 {account_id} 是比赛账户，不能出入金或过户",
    ),
    "contest_account_retired": (
        "account {account} is no longer in a contest; use your account for the contest's current round",
        "账户 {account} 已退出比赛，请使用本轮的账户",
    ),
    "contest_awaits_market": (
        "the simulated or recorded market has not quoted {instrument_id} yet; wait for its first price",
        "{instrument_id} 的模拟或回放行情尚未开始，请等待第一笔行情",
    ),
    "contest_capital_range": (
        "capital must be above 0 and at most {most} yuan, got {capital}",
        "初始资金须大于 0 且不超过 {most} 元，实际为 {capital} 元",
    ),
    "contest_end_early": (
        "the contest's end time must be after {earliest_ns:time}, got {end_ns:time}",
        "结束时间须晚于 {earliest_ns:time}，实际为 {end_ns:time}",
    ),
    "contest_entrants_full": (
        "all contests together may have at most {most} entrants; delete an old contest",
        "所有比赛合计最多 {most} 名参赛者，请删除旧的比赛",
    ),
    "contest_excludes_instrument": (
        "in this contest you may trade {allowed}, but not {instrument_id}",
        "本场比赛可交易 {allowed}，不能交易 {instrument_id}",
    ),
    "contest_frozen": (
        "contest {name!r} has finished; start another round first",
        "比赛 {name!r} 已结束，请先开始新一轮",
    ),
    "contest_full": ("a contest may have at most {most} entrants", "每场比赛最多 {most} 名参赛者"),
    "contest_name_invalid": (
        "name must be 1 to {most} characters long, with no control characters and no leading or trailing spaces",
        "名称须为 1 至 {most} 个字符，不能包含控制字符，首尾不能有空格",
    ),
    "contest_name_taken": (
        "a contest named {name!r} exists; choose another name",
        "名为 {name!r} 的比赛已存在，请换一个名称",
    ),
    "contest_needs_market": (
        "this contest is played on a simulated or recorded market, which does not quote {instrument_id}",
        "本场比赛使用模拟或回放行情，{instrument_id} 没有该行情",
    ),
    "contest_not_found": ("contest {contest_id!r} does not exist", "比赛 {contest_id!r} 不存在"),
    "contest_not_started": (
        "contest {name!r} has not started",
        "比赛 {name!r} 尚未开始",
    ),
    "contest_other_round": (
        "round must be {now}, the contest's current round, got {round}",
        "轮次须为当前的第 {now} 轮，实际为 {round}",
    ),
    "contest_over": (
        "contest {name!r} has finished; you can only close positions",
        "比赛 {name!r} 已结束，只能平仓",
    ),
    "contest_paused": (
        "contest {name!r} is paused; you cannot open positions",
        "比赛 {name!r} 已暂停，不能开仓",
    ),
    "contest_result_final": (
        "the result of contest {name!r} is final and cannot be changed",
        "比赛 {name!r} 的成绩已确认，不能更改",
    ),
    "contest_rounds_full": (
        "a contest may have at most {most} rounds; create a new contest",
        "每场比赛最多 {most} 轮，请新建比赛",
    ),
    "contest_halted": (
        "contest {name!r} cannot resume, because the pause of {others} halts its instruments; lift that halt first "
        "with `qaexchange contest pause {first} --keep-market`, or give the contests different products",
        "比赛 {name!r} 无法继续：{others} 暂停时已将其合约停牌。请先解除该停牌"
        "（`qaexchange contest pause {first} --keep-market`），或让各比赛使用不同品种",
    ),
    "contest_running": (
        "contest {name!r} is still running; finish it first",
        "比赛 {name!r} 正在进行，请先结束比赛",
    ),
    "contest_start_negative": (
        "start_ns must not be negative, got {start_ns}",
        "开始时间不能为负数，实际为 {start_ns}",
    ),
    "contest_unfinished": (
        "the round of contest {name!r} has not finished; finish it first",
        "比赛 {name!r} 本轮尚未结束，请先结束比赛",
    ),
    "contests_full": (
        "there may be at most {most} contests; delete an old one",
        "最多只能有 {most} 场比赛，请删除旧的比赛",
    ),
    "correction_after_trade": (
        "{instrument_id} has traded since the settlement; correct the affected accounts with cash adjustments instead",
        "{instrument_id} 在结算后已有成交，请改用资金调整",
    ),
    "correction_before_busts": (
        "{instrument_id} has traded since the settlement; suspend it and bust those trades first, or correct the "
        "affected accounts with cash adjustments instead",
        "{instrument_id} 在结算后已有成交，请先暂停该合约并撤销这些成交，或改用资金调整",
    ),
    "correction_instrument_ended": (
        "{instrument_id} is delisted or expired; correct the affected accounts with cash adjustments instead",
        "{instrument_id} 已摘牌或已到期，请改用资金调整",
    ),
    "correction_not_last_day": (
        "trading day {day} is not the last settled day; use cash adjustments for earlier days",
        "交易日 {day} 不是最近结算的交易日，更早的交易日请用资金调整更正",
    ),
    "correction_not_settled": (
        "{instrument_id} has no settlement price of {day} that can be corrected; it was not settled on that "
        "day, or was settled before the upgrade to rules level 7",
        "{instrument_id} 没有可更正的 {day} 结算价：当日未结算，或结算发生在升级到规则级别 7 之前",
    ),
    "correction_phase_changing": (
        "{instrument_id} is changing its trading phase; retry in a moment with a new request id",
        "{instrument_id} 正在切换交易阶段，请稍后使用新的请求编号重试",
    ),
    "correction_position_too_large": (
        (
            "after this correction, the position of account {account_id} would exceed the maximum value; use a cash "
            "adjustment"
        ),
        "账户 {account_id} 的持仓价值将超过上限，请改用资金调整",
    ),
    "correction_reason_invalid": (
        "reason must be 1 to {most} characters long, with no control characters and no leading or trailing spaces",
        "原因须为 1 至 {most} 个字符，不能包含控制字符，首尾不能有空格",
    ),
    "correction_same_price": (
        "the settlement price of {instrument_id} is already {price}",
        "{instrument_id} 的结算价已经是 {price}",
    ),
    "credentials_changed": ("the request of user {user_id} was not executed", "用户 {user_id} 的请求未执行"),
    "date_invalid": (
        "{field} must be a valid date (YYYYMMDD), got {day}",
        "{field} 须为有效日期（如 20270101），实际为 {day}",
    ),
    "day_overlaps_night": (
        "day[{index}] ends at {end:clock}, after the night session starts at {start:clock}; sessions must not overlap",
        "日盘时段 [{index}] 于 {end:clock} 结束，晚于夜盘开始时间 {start:clock}，时段不能重叠",
    ),
    "deadline_negative": (
        "the deadline must not be negative, got {deadline_ns} ns",
        "截止时间不能为负数，实际为 {deadline_ns} 纳秒",
    ),
    "debt_blocks": (
        "user {user_id} owes {debt} yuan ({accounts}); {blocked}",
        "用户 {user_id} 欠款 {debt} 元（{accounts}），{blocked}",
    ),
    "debt_blocks_accounts": ("pay the debt before opening another account", "还清后才能开立新账户"),
    "debt_blocks_withdrawals": ("pay the debt before withdrawing funds", "还清后才能出金"),
    "debt_paid_at_settlement": (
        "the profits of account {account_id} cover its debt, which the next settlement will pay",
        "账户 {account_id} 的盈利足以抵偿欠款，将在下次结算时偿还",
    ),
    "debtor_close_only": (
        "user {user_id} owes {debt} yuan and can only close positions until the debt is paid",
        "用户 {user_id} 欠款 {debt} 元，还清前只能平仓",
    ),
    "debtor_has_positions": (
        "account {account_id} still has positions; close them first",
        "账户 {account_id} 仍有持仓，请先平仓",
    ),
    "direction_invalid": (
        "direction must be 1 (buy) or -1 (sell), got {value}",
        "买卖方向须为 1（买）或 -1（卖），实际为 {value}",
    ),
    "email_invalid": (
        "email must be a lowercase ASCII address such as name@example.com, got {email!r}",
        "邮箱地址格式不正确，且不能包含大写字母或全角字符，实际为 {email!r}",
    ),
    "entry_price": ("the entry price {price}", "开仓价 {price}"),
    "entrant_disqualified": (
        "you are disqualified from this round ({reason}); you can only close positions",
        "您已被取消本轮成绩（{reason}），只能平仓",
    ),
    "entrant_name_invalid": (
        "name must be 1 to {most} characters long, with no control characters and no leading or trailing spaces",
        "姓名须为 1 至 {most} 个字符，不能包含控制字符，首尾不能有空格",
    ),
    "entrant_not_found": ("user {user_id!r} is not in contest {name!r}", "用户 {user_id!r} 未参加比赛 {name!r}"),
    "entrant_number_taken": (
        "student number {number!r} already belongs to {name!r}",
        "学号 {number!r} 已属于 {name!r}",
    ),
    "exchange_accounts_full": (
        "the exchange has reached its limit of {most} accounts",
        "交易所的账户数已达上限 {most} 个",
    ),
    "exchange_conditionals_full": (
        "the exchange has reached its limit of {most} pending conditional orders",
        "交易所未触发的条件单已达上限 {most} 笔",
    ),
    "exchange_has_real_time": (
        (
            "this exchange already runs on the real clock and cannot switch to a recording's dates; start a separate "
            "exchange with `qaexchange up --play`"
        ),
        "本交易所已按真实时间运行；如需使用行情记录的日期，请运行 `qaexchange up --play`",
    ),
    "exchange_instruments_full": (
        "the exchange has reached its limit of {most} instruments",
        "交易所的合约数已达上限 {most} 个",
    ),
    "exchange_invalid": (
        "exchange must be 2 to 8 uppercase letters, got {exchange!r}",
        "交易所代码须为 2 至 8 个大写字母，实际为 {exchange!r}",
    ),
    "exchange_users_full": ("the exchange has reached its limit of {most} users", "交易所的用户数已达上限 {most} 个"),
    "exchange_work_limit": (
        (
            "the exchange is overloaded: all users together sent more than {factor} times the per-user limit of "
            "{cancels} cancels or {trades} trades at once; this request was not executed, so send it again"
        ),
        "全体用户同时提交的工作量超过了 {cancels} 笔撤单或 {trades} 笔成交的 {factor} 倍，本请求未执行，请重新发送",
    ),
    "expired_on": ("expired on {day}", "已于 {day} 到期"),
    "expiry_before_listing": (
        "expiry_day {expiry_day} must not be before listing_day {listing_day}",
        "到期日 {expiry_day} 不能早于上市日 {listing_day}",
    ),
    "expiry_in_the_past": (
        "expiry_day {expiry_day} must not be before the current trading day {trading_day}",
        "到期日 {expiry_day} 不能早于当前交易日 {trading_day}",
    ),
    "factor_secret_invalid": (
        "the encrypted TOTP secret or its time step is invalid; set up two-factor authentication through the API",
        "加密密钥或时间步无效，请通过接口设置双重验证",
    ),
    "freeze_blocks_init_cash": (
        "no account was opened, because it would inherit the freeze of {account_id} and take no deposit; lift that "
        "freeze, or leave out init_cash",
        "未开立账户：新账户会继承 {account_id} 的冻结，无法入金；请先解冻，或不填初始资金",
    ),
    "freeze_kind_unknown": ("{value} is not a known freeze type", "冻结类型 {value} 无效"),
    "frozen_close_only": (
        "account {account_id} is frozen and can only close positions and cancel orders",
        "账户 {account_id} 已被冻结，只能平仓和撤单",
    ),
    "frozen_no_trading": ("account {account_id} is frozen and cannot trade", "账户 {account_id} 已被冻结，不能交易"),
    "fund_amount_range": (
        "amount must be between 0 and {most} yuan, got {amount}",
        "金额须在 0 至 {most} 元之间，实际为 {amount} 元",
    ),
    "fund_needs_upgrade": (
        "the insurance fund needs a newer rules level; run `qaexchange upgrade` once every node runs this release",
        "风险准备金需要更高的规则级别，请在所有节点升级后运行 `qaexchange upgrade`",
    ),
    "fund_pledged": (
        "the insurance fund cannot be reduced to {amount} yuan; it guarantees {pledged} yuan of withdrawable profits",
        "风险准备金正为 {pledged} 元可取盈利提供担保，不能降至 {amount} 元",
    ),
    "fund_pledged_elsewhere": (
        (
            "account {account_id} owes {debt} yuan, but {pledged} of the insurance fund's {fund} yuan is reserved for "
            "other debts"
        ),
        "账户 {account_id} 欠款 {debt} 元，而风险准备金 {fund} 元中有 {pledged} 元已为其他欠款提供担保",
    ),
    "fund_too_small": (
        "account {account_id} owes {debt} yuan, but the insurance fund has only {fund} yuan",
        "账户 {account_id} 欠款 {debt} 元，而风险准备金仅有 {fund} 元",
    ),
    "generator_in_recorded_time": (
        "the simulated market cannot be started, because this exchange's clock follows recorded market data",
        "本交易所按行情记录的日期运行，不能生成模拟行情",
    ),
    "generator_stopped": (
        "the simulated market is not running; start it with `qaexchange market generate`",
        "模拟行情未运行，请先运行 `qaexchange market generate`",
    ),
    "gfa_outside_auction": (
        "time_condition GFA requires a call auction, but {instrument_id} is trading continuously",
        "有效期类型 GFA 仅限集合竞价使用，而合约 {instrument_id} 正在连续竞价",
    ),
    "grace_range": (
        "the grace period must be between 0 and {most_ns:ms} ms, got {grace_ns:ms}",
        "宽限时间须在 0 至 {most_ns:ms} 毫秒之间，实际为 {grace_ns:ms}",
    ),
    "gtd_day_invalid": (
        "gtd_day must be a valid date (YYYYMMDD), got {day}",
        "有效日期须为合法日期（如 20270101），实际为 {day}",
    ),
    "gtd_day_needs_gtd": (
        "gtd_day {day} requires time_condition GTD, got {condition}",
        "指定有效日期 {day} 时，有效期类型须为 GTD，实际为 {condition}",
    ),
    "gtd_day_past": (
        "gtd_day {day} must not be before the current trading day {trading_day}",
        "有效日期 {day} 不能早于当前交易日 {trading_day}",
    ),
    "block_changed": (
        "nothing was changed; check the current status and its reason, and then try again",
        "未做任何更改。请查看当前状态及其原因后重试",
    ),
    "halt_is_newer": (
        "the market stays halted, because its halt is that of log index {index}, not {asked}; check the reason for "
        "that halt, and resume again",
        "市场仍处于暂停状态：当前暂停的日志序号是 {index}，不是 {asked}；请查看暂停原因后再恢复交易",
    ),
    "holiday_invalid": (
        "holidays[{index}] must be a valid date (YYYYMMDD), got {day}",
        "节假日 [{index}] 须为有效日期（如 20270101），实际为 {day}",
    ),
    "import_amounts_invalid": (
        "trading day {day}, row {number}: lots must be 1 to {most}, and totals must not be negative",
        "交易日 {day} 第 {number} 条：手数须为 1 至 {most}，累计值不能为负",
    ),
    "import_bar_prices_invalid": (
        "trading day {day}, bar {number}: prices must be above 0, with open and close between low and high",
        "交易日 {day} 第 {number} 根 K 线：价格须大于 0，开盘价和收盘价须在最低价与最高价之间",
    ),
    "import_bar_unaligned": (
        (
            "trading day {day}, bar {number}: must start at a multiple of {period} s (a daily bar at midnight in "
            "Shanghai)"
        ),
        "交易日 {day} 第 {number} 根 K 线：起始时间须为 {period} 秒的整数倍（日线为北京时间零点）",
    ),
    "import_removals_full": (
        "{instrument_id} has reached the limit of {most} removals of imported days; remove a range that covers an "
        "earlier removal, or all days",
        "{instrument_id} 删除导入历史的次数已达上限 {most} 次；请删除一个涵盖此前某次删除的日期范围，或删除全部交易日",
    ),
    "import_days_full": (
        "{instrument_id} has reached the limit of {most} imported trading days",
        "{instrument_id} 导入的交易日已达上限 {most} 个",
    ),
    "import_days_unordered": (
        "trading day {day} is out of order or empty; send each day once, oldest first",
        "交易日 {day} 顺序有误或没有数据，请按时间顺序每日发送一次",
    ),
    "import_period_invalid": (
        "period must be one of {periods} seconds, got {period}",
        "周期须为 {periods} 秒之一，实际为 {period}",
    ),
    "import_tick_prices_invalid": (
        "trading day {day}, tick {number}: prices must be above 0, and each side must list its best price first",
        "交易日 {day} 第 {number} 条行情：价格须大于 0，买卖盘须从最优价排起",
    ),
    "import_time_invalid": (
        (
            "trading day {day}, row {number}: the time must be later than that of the previous row, and within {most} "
            "days of the trading day"
        ),
        "交易日 {day} 第 {number} 条：时间须晚于上一条，且与该交易日相差不超过 {most} 天",
    ),
    "instrument_closed": ("{instrument_id} is closed for trading", "合约 {instrument_id} 已停止交易"),
    "instrument_code_invalid": (
        "the code in instrument_id {instrument_id!r} must be 1 to 32 letters and digits",
        "合约编号 {instrument_id!r} 中的代码须为 1 至 32 个字母或数字",
    ),
    "instrument_delisted": ("{instrument_id} was delisted", "合约 {instrument_id} 已摘牌"),
    "instrument_ended": (
        "instrument {instrument_id} has status {status} and can no longer be used",
        "合约 {instrument_id} 的状态为 {status}，已不能使用",
    ),
    "instrument_exists": (
        "instrument {instrument_id!r} already exists, with status {status}",
        "合约 {instrument_id!r} 已存在，状态为 {status}",
    ),
    "instrument_expired": (
        "{instrument_id} has expired; trade a later contract month",
        "合约 {instrument_id} 已到期，请交易更远月份的合约",
    ),
    "instrument_held": (
        "{instrument_id} has positions or open orders in {accounts}",
        "账户 {accounts} 仍有合约 {instrument_id} 的持仓或挂单",
    ),
    "instrument_id_format": (
        "instrument_id must have the form EXCHANGE.code, such as SHFE.cu2701, got {instrument_id!r}",
        "合约编号的格式须为“交易所.代码”（如 SHFE.cu2701），实际为 {instrument_id!r}",
    ),
    "instrument_not_found": ("instrument_id {instrument_id!r} is not listed", "合约 {instrument_id!r} 未挂牌"),
    "instrument_status_invalid": (
        "status must be one of {allowed}, got {status}",
        "合约状态须为 {allowed} 之一，实际为 {status}",
    ),
    "instrument_suspended": ("trading in {instrument_id} is suspended", "合约 {instrument_id} 已暂停交易"),
    "instrument_version_changed": (
        "expected_version is {expected}, but the instrument is at version {version}; reload it and try again",
        "预期版本为 {expected}，而合约当前版本为 {version}，请重新读取后再试",
    ),
    "insufficient_funds": (
        "the order needs {needed} yuan for margin and fees, but only {available} yuan is available",
        "委托需要保证金和手续费 {needed} 元，可用资金仅有 {available} 元",
    ),
    "key_addresses_invalid": (
        "an API key may list at most {count} allowed addresses, each 1 to {most} characters long",
        "地址最多 {count} 个，每个须为 1 至 {most} 个字符",
    ),
    "key_digest_invalid": (
        "the key ID or digest is invalid; create the key through the API",
        "密钥编号或摘要无效，请通过接口创建密钥",
    ),
    "key_expiry_past": (
        "the expiry time must be in the future, got {expires_ns:time}",
        "过期时间须晚于当前时间，实际为 {expires_ns:time}",
    ),
    "key_name_invalid": (
        "name must be 1 to {most} characters long, with no control characters and no leading or trailing spaces",
        "密钥名称须为 1 至 {most} 个字符，不能包含控制字符，首尾不能有空格",
    ),
    "key_name_taken": (
        "another API key is already named {name!r}; revoke it or choose another name",
        "已有名为 {name!r} 的密钥，请先撤销该密钥或换一个名称",
    ),
    "key_not_found": ("API key {key_id!r} does not exist or was revoked", "密钥 {key_id!r} 不存在或已被撤销"),
    "keys_full": (
        "user {user_id} has reached the limit of {most} API keys; revoke one first",
        "用户 {user_id} 的密钥已达上限 {most} 个，请先撤销一个",
    ),
    "label_invalid": (
        (
            "{field} must be 1 to {most} characters long, with no control characters and no leading or trailing "
            "spaces, got {text!r}"
        ),
        "{field} 须为 1 至 {most} 个字符，不能包含控制字符，首尾不能有空格，实际为 {text!r}",
    ),
    "last_administrator": (
        "user {user_id!r} is the last active administrator; appoint another one first",
        "用户 {user_id!r} 是最后一名可用的管理员，请先指定另一名管理员",
    ),
    "last_price": ("the last price {price}", "最新价 {price}"),
    "left_balance": ("a balance of {balance} yuan", "资金 {balance} 元"),
    "left_conditionals": ("{count} pending conditional orders", "未触发的条件单 {count} 笔"),
    "left_contest": ("a place in a contest", "参赛资格"),
    "left_more_positions": ("positions in {count} more instruments", "另外 {count} 个合约的持仓"),
    "left_orders": ("{count} open orders", "挂单 {count} 笔"),
    "left_position": (
        "{long} long and {short} short lots of {instrument_id}",
        "合约 {instrument_id} 多头 {long} 手和空头 {short} 手",
    ),
    "liquidating_close_only": (
        "account {account_id} is being liquidated and can only close positions",
        "账户 {account_id} 正在强平，只能平仓",
    ),
    "liquidation_reason_invalid": (
        "reason must be 1 to {most} printable characters",
        "原因须为 1 至 {most} 个可打印字符",
    ),
    "liquidation_running": (
        "liquidation {liquidation_id} of account {account_id} is already in progress",
        "账户 {account_id} 的强平 {liquidation_id} 正在进行",
    ),
    "liquidation_would_restart": (
        (
            "the liquidation cannot be stopped, because account {account_id} (margin {margin}, balance {balance}) "
            "would be liquidated again at once; add funds first"
        ),
        "账户 {account_id}（保证金 {margin}，权益 {balance}）会立即再次被强平，请先补足资金",
    ),
    "listing_day_while_held": (
        "cannot move listing_day to {listing_day}, after the current trading day {trading_day}, while {holders}",
        "无法将上市日改为晚于当前交易日 {trading_day} 的 {listing_day}：{holders}",
    ),
    "login_address_invalid": (
        (
            "the login address must be 1 to {most} characters long, with no control characters and no leading or "
            "trailing spaces"
        ),
        "登录地址须为 1 至 {most} 个字符，不能包含控制字符，首尾不能有空格",
    ),
    "login_id_invalid": (
        (
            "the session ID must be 1 to {most} characters long, with no control characters and no leading or "
            "trailing spaces"
        ),
        "会话编号须为 1 至 {most} 个字符，不能包含控制字符，首尾不能有空格",
    ),
    "lot_value_too_large": (
        (
            "with limit_up_rate {rate}, one lot at the upper limit price {price} is worth more than the supported "
            "{most} yuan"
        ),
        "涨停幅度为 {rate} 时，涨停价 {price} 下一手的价值超过系统支持的 {most} 元",
    ),
    "lots_need_other_offset": (
        (
            "cannot close {volume} lots with this offset; {history} lots from earlier days and {today} from today are "
            "available, so use offset {offset}"
        ),
        "无法用该开平标志平仓 {volume} 手，可平昨仓 {history} 手、今仓 {today} 手，请改用 {offset}",
    ),
    "margin_rule_differs": (
        (
            "margin_rule {rule} differs from that of the other instruments of product {product}; they must all use "
            "the same rule"
        ),
        "保证金规则 {rule} 与品种 {product} 的其他合约不一致，同一品种须使用相同的规则",
    ),
    "market_halted": (
        "the whole market is halted; orders can still be cancelled",
        "全市场已暂停交易，仍可撤单",
    ),
    "market_reopening": (
        "{instrument_id} has no quotes yet after the settlement or a break",
        "合约 {instrument_id} 在结算或休市后尚无报价",
    ),
    "market_volume_below_min": (
        "market_volume_max {volume} must not be less than volume_min {least}",
        "市价单最大手数 {volume} 不能小于最小手数 {least}",
    ),
    "min_volume_needs_min": (
        "min_volume {min_volume} requires volume_condition MIN",
        "指定最小成交量 {min_volume} 时，成交量类型须为 MIN",
    ),
    "min_volume_range": (
        "min_volume must be between 1 and the order volume {volume}, got {min_volume}",
        "最小成交量须在 1 至委托数量 {volume} 之间，实际为 {min_volume}",
    ),
    "modification_empty": (
        "the new price and volume are the same as the current ones; change at least one",
        "新的价格和数量与原委托相同，请至少修改一项",
    ),
    "moment_not_next": (
        (
            "these market snapshots cannot be played: the playback is paused, or they do not continue from its "
            "current position {position_ns:time}"
        ),
        "无法播放这些行情快照：回放已暂停，或快照与当前回放位置 {position_ns:time} 不衔接",
    ),
    "names_and_more": ("{names} and {count} more", "{names} 及另外 {count} 个"),
    "names_and_others": ("{names} and {count} others", "{names} 及其他 {count} 个"),
    "night_overlaps_day": (
        "night[{index}] ends at {end:clock}, after the day session starts at {start:clock}; sessions must not overlap",
        "夜盘时段 [{index}] 于 {end:clock} 结束，晚于日盘开始时间 {start:clock}，时段不能重叠",
    ),
    "no_debt": ("account {account_id} has no debt", "账户 {account_id} 没有欠款"),
    "no_liquidation_running": ("account {account_id} is not being liquidated", "账户 {account_id} 没有正在进行的强平"),
    "no_longer_listed": ("{instrument_id} is no longer listed", "合约 {instrument_id} 已摘牌或到期"),
    "no_playback": (
        "no recording is being played; start one with `qaexchange market play`",
        "当前没有行情回放，请先运行 `qaexchange market play`",
    ),
    "no_position": (
        "cannot close {volume} lots because the account has no position on this side",
        "该方向没有持仓，无法平仓 {volume} 手",
    ),
    "no_second_factor": ("user {user_id} has not set up two-factor authentication", "用户 {user_id} 尚未启用双重验证"),
    "no_trading_day": (
        "got trading_day {day}, but no trading day has started yet",
        "指定的交易日为 {day}，但目前尚未开始任何交易日",
    ),
    "not_delisted": (
        "instrument {instrument_id} is {status}; only a delisted instrument can be relisted",
        "合约 {instrument_id} 的状态为 {status}，只有已摘牌的合约可以恢复上市",
    ),
    "not_enough_lots": (
        "cannot close {volume} lots; {history} lots from earlier days and {today} from today are available",
        "无法平仓 {volume} 手，可平昨仓 {history} 手、今仓 {today} 手",
    ),
    "not_listed_yet": ("{instrument_id} starts trading on {day}", "合约 {instrument_id} 将于 {day} 上市"),
    "nothing_to_liquidate": (
        "account {account_id} has no positions and no open orders",
        "账户 {account_id} 没有持仓，也没有挂单",
    ),
    "offset_unknown": ("offset {value} is not a known offset", "开平标志 {value} 无效"),
    "order_finished": ("{order} is already filled, cancelled or expired", "{order} 已全部成交、已撤销或已过期"),
    "order_ids_differ": (
        "client_order_id {client_order_id!r} does not belong to order {order_id}; give only one of the two IDs",
        "客户端委托编号 {client_order_id!r} 与委托 {order_id} 不对应，请只提供其中一个",
    ),
    "order_not_found": ("account {account_id} has no order with {order}", "账户 {account_id} 下找不到{order}"),
    "order_of_liquidation": (
        "{order} was placed by a forced liquidation and cannot be changed or cancelled",
        "{order} 是强平委托，不能修改或撤销",
    ),
    "out_of_range": (
        "{field} must be between {least} and {most}, got {value}",
        "{field} 须在 {least} 至 {most} 之间，实际为 {value}",
    ),
    "owner_not_active": (
        "user {user_id} is {status}; only an active user can be given an account",
        "用户 {user_id} 的状态为 {status}，只有正常状态的用户才能开立或接收账户",
    ),
    "owner_pays_first": (
        (
            "the insurance fund cannot pay this debt yet: the debtor's account {account_id} has {amount} yuan in "
            "margin, orders, today's profits or frozen funds; that money must pay the debt first"
        ),
        "同一用户的账户 {account_id} 还有 {amount} 元被保证金、挂单、当日盈利或冻结占用，须先用这笔资金偿还欠款",
    ),
    "password_hash_invalid": ("the password hash is empty or too long", "密码哈希为空或过长"),
    "payment_already_booked": (
        "{username} has already booked this amount for {account_id} with request_id {request_id!r}, at log index "
        "{index}; a second payment needs another request_id",
        "{username} 已用编号 {request_id!r} 为 {account_id} 记入这笔金额（日志序号 {index}），另一笔款项请使用新的编号",
    ),
    "payment_equal_booked": (
        "an equal payment was booked for {account_id} at log index {index}, after unless_equal_after {after}; to book "
        "a second one, set unless_equal_after to {index}",
        "{account_id} 已在日志序号 {index} 入账一笔相同款项，晚于 `unless_equal_after` {after}；如需再入账一笔，"
        "请将 `unless_equal_after` 设为 {index}",
    ),
    "payment_reference_used": (
        "{username} has already booked a payment for {account_id} with request_id {request_id!r}, at log index "
        "{index}; a second payment needs another request_id",
        "{username} 已用编号 {request_id!r} 为 {account_id} 记入一笔款项（日志序号 {index}），另一笔款项请使用新的编号",
    ),
    "phase_unknown": (
        "phase must be between {least} and {most}, got {phase}",
        "交易状态须在 {least} 至 {most} 之间，实际为 {phase}",
    ),
    "phone_invalid": (
        "phone must be {least} to {most} digits with an optional leading +, got {phone!r}",
        "手机号须为 {least} 至 {most} 位数字，可以加号开头，实际为 {phone!r}",
    ),
    "position_limit_exceeded": (
        "this order would bring the position on this side to {lots} lots, including open orders; the limit is {most}",
        "加上本委托及挂单后，该方向的持仓将达到 {lots} 手，限额为 {most} 手",
    ),
    "position_limit_range": (
        "the position limit must be between 0 and {most} lots, got {lots}",
        "持仓限额须在 0 至 {most} 手之间，实际为 {lots}",
    ),
    "position_value_too_large": (
        (
            "this order would bring the position on this side to {lots} lots, worth more than the supported {most} "
            "yuan at the upper limit price"
        ),
        "加上本委托后，该方向的持仓将达到 {lots} 手，按涨停价计算超过系统支持的 {most} 元",
    ),
    "post_only_price_type": (
        "post_only requires price_type LIMIT, got {price_type}",
        "只挂单委托须为限价单，实际价格类型为 {price_type}",
    ),
    "post_only_time_condition": (
        "post_only cannot be used with time_condition {condition}",
        "只挂单委托不能使用有效期类型 {condition}",
    ),
    "post_only_volume_condition": (
        "post_only requires volume_condition ANY, got {condition}",
        "只挂单委托的成交量类型须为 ANY，实际为 {condition}",
    ),
    "post_only_would_match": (
        "the order is post_only and would trade immediately at price {price}",
        "该委托为只挂单委托，改为价格 {price} 会立即成交",
    ),
    "plain_text": ("rejected: {text}", "已拒绝：{text}"),
    "preview_outdated": (
        "nothing was changed; preview the request again, and confirm its new consequences",
        "未做任何更改；请重新预览，并确认新的影响",
    ),
    "price_given_twice": (
        "instrument {instrument_id!r} appears twice; give one price per instrument",
        "合约 {instrument_id!r} 出现了两次，每个合约只能有一个结算价",
    ),
    "price_in_ticks": ("{count} ticks", "{count} 个最小变动价位"),
    "price_not_allowed": (
        "a {price_type} order must not have a price, got {price}",
        "{price_type} 委托不能指定价格，实际为 {price}",
    ),
    "price_off_new_tick": (
        "the current price {price} of {instrument_id} must be a multiple of the new {field} {tick}",
        "{field} {tick} 与合约 {instrument_id} 的现有价格 {price} 不匹配，价格须为最小变动价位的整数倍",
    ),
    "price_outside_limits": (
        "price must be between {lower} and {upper} for {instrument_id} today, got {price}",
        "合约 {instrument_id} 今日的价格须在 {lower} 至 {upper} 之间，实际为 {price}",
    ),
    "price_outside_market_band": (
        (
            "price {price} is outside the price band of {instrument_id}; with the market's price at {mark}, the band "
            "ends at {limit}"
        ),
        "价格 {price} 超出合约 {instrument_id} 的价格保护带，行情价为 {mark} 时保护带边界为 {limit}",
    ),
    "price_range": (
        "price {price} must be positive and within the supported range",
        "价格须为正数且在系统支持的范围内，实际为 {price}",
    ),
    "price_type_unknown": ("price_type {value} is not a known price type", "价格类型 {value} 无效"),
    "prices_empty": ("prices must contain at least one settlement price", "须至少提供一个结算价"),
    "priority_unknown": ("{value} is not a known priority", "优先级 {value} 无效"),
    "product_month_invalid": ("{instrument_id}: {why}", "合约 {instrument_id}：{why}"),
    "product_not_listed": ("product {product!r} has no listed month", "品种 {product!r} 没有挂牌的合约"),
    "product_term_unknown": (
        "{field!r} is not a term that can be set for a whole product",
        "{field!r} 不是可按品种设置的合约参数",
    ),
    "product_not_generated": (
        "the simulated market has no product {product}",
        "模拟行情中没有品种 {product}",
    ),
    "quota_accounts": ("accounts", "账户"),
    "quota_conditionals": ("pending conditional orders", "未触发条件单"),
    "quota_ids": ("request IDs", "请求编号"),
    "quota_orders": ("open orders", "挂单"),
    "quota_reached": (
        (
            "this user has {own} {what}; the quota per user is {most} while the exchange is using {taken} of its "
            "capacity of {whole}"
        ),
        "该用户的{what}数量为 {own}；交易所总容量 {whole} 已使用 {taken}，此时每个用户的配额为 {most}",
    ),
    "real_name_invalid": (
        "real_name must be 1 to {most} characters long, with no control characters and no leading or trailing spaces",
        "姓名须为 1 至 {most} 个字符，不能包含控制字符，首尾不能有空格",
    ),
    "recording_in_round": (
        (
            "entrants of {name!r} hold {instrument_id}, whose price would jump to the recording's; finish the round "
            "first, or wait until they have closed their positions"
        ),
        "{name!r} 的参赛者持有 {instrument_id}，开始回放会使其价格跳变；请先结束本轮，或等他们平仓",
    ),
    "recording_in_the_past": (
        (
            "this exchange's clock is already at {now_ns:time} and cannot go back; play a recording of later days, or "
            "start a new exchange"
        ),
        "本交易所的时钟位于 {now_ns:time}，不能倒退；请回放之后的交易日，或新建交易所",
    ),
    "recovery_code_used": ("each recovery code works only once; use another one", "每个恢复码只能使用一次，请换一个"),
    "recovery_digests_invalid": (
        "the recovery code digests are invalid or not unique; set up two-factor authentication through the API",
        "恢复码摘要无效或重复，请通过接口设置双重验证",
    ),
    "registration_id_reused": (
        "request_id {request_id!r} was already used for a different request; use a new ID",
        "请求编号 {request_id!r} 已用于内容不同的请求，请使用新的编号",
    ),
    "relisting_after_expiry": (
        "instrument {instrument_id} cannot be relisted, because its last trading day {day} has passed",
        "合约 {instrument_id} 的最后交易日 {day} 已过，无法恢复上市",
    ),
    "remark_adjustment": ("cash adjustment: {reason}", "资金调整：{reason}"),
    "remark_adjustment_of": (
        "cash adjustment for log entry {index}: {reason}",
        "资金调整（更正第 {index} 条日志）：{reason}",
    ),
    "remark_capital": ("starting capital", "初始资金"),
    "remark_paid_by_account": ("debt repaid from account {account_id}", "由账户 {account_id} 偿还欠款"),
    "remark_paid_by_fund": ("debt repaid by the insurance fund", "由风险准备金偿还欠款"),
    "remark_pays_debt": ("repayment of the debt of account {account_id}", "偿还账户 {account_id} 的欠款"),
    "request_id_needs_user": (
        "request_id can only be used in a request made by a user",
        "只有用户发起的请求才能带请求编号",
    ),
    "request_id_outdated": (
        (
            "request ID {request_id!r} is too old: its number is more than {window} behind the newest of its "
            "sequence, so it may have been used, and its result is no longer stored"
        ),
        "编号 {request_id!r} 比同一序列的最新编号落后超过 {window}，可能已被使用，其结果已不再保留",
    ),
    "request_id_reused": (
        "ID {request_id!r} was already used for a different request; use a new ID",
        "编号 {request_id!r} 已用于内容不同的请求，请使用新的编号",
    ),
    "request_id_too_long": ("request_id must be at most {most} characters long", "请求编号不能超过 {most} 个字符"),
    "reset_code_expired": (
        "the password reset code of user {user_id} is no longer valid; request a new one",
        "用户 {user_id} 的密码重置码已失效，请重新申请",
    ),
    "reset_code_invalid": (
        "the reset code digest or its expiry time is invalid; request the reset through the API",
        "重置码摘要或过期时间无效，请通过接口申请重置",
    ),
    "risk_ratio_too_high": (
        (
            "margin of {margin} yuan is {percent}% or more of the balance of {balance} yuan; deposit funds or close "
            "positions"
        ),
        "保证金 {margin} 元已达到权益 {balance} 元的 {percent}% 或以上，请入金或减仓",
    ),
    "roles_invalid": (
        "roles must contain at least one role and only known roles, got mask {value}",
        "须至少指定一个角色，且不能包含未知角色，实际掩码为 {value}",
    ),
    "round_over": ("the contest round is over", "本轮比赛已结束"),
    "rules_level_not_next": (
        "the cluster is at rules level {current} and can only move to level {next}, got {level}",
        "当前规则级别为 {current}，只能升到级别 {next}，实际为 {level}",
    ),
    "scenario_needs_limit": (
        "cannot simulate a limit-up or limit-down for {product}, because it has no daily price limit in that direction",
        "品种 {product} 未设置该涨跌停板，无法封板",
    ),
    "scopes_invalid": (
        "scopes must contain at least one scope and only known scopes, got mask {value}",
        "须至少指定一项权限，且不能包含未知权限，实际掩码为 {value}",
    ),
    "self_trade": (
        "the order would match another order of the same user; cancel that order or choose another self_trade mode",
        "本委托会与同一用户的挂单成交，请先撤销该挂单或改用其他自成交防范模式",
    ),
    "self_trade_unknown": (
        "self_trade {value} is not a known self-trade prevention mode",
        "自成交防范模式 {value} 无效",
    ),
    "sell_comparison_conflict": (
        "a {condition} sell order cannot use comparison {comparison}; use the opposite comparison",
        "卖出的 {condition} 条件单不能使用比较方式 {comparison}，请改用相反的比较方式",
    ),
    "sell_outside_band": (
        (
            "price {price} is below the price band of {instrument_id}; with the last price at {last}, the lowest sell "
            "price is {limit}"
        ),
        "价格 {price} 低于合约 {instrument_id} 的价格保护带，最新价为 {last} 时卖出价最低为 {limit}",
    ),
    "session_name_invalid": (
        "session must be 1 to {most} characters long, with no control characters",
        "会话名称须为 1 至 {most} 个字符，不能包含控制字符",
    ),
    "session_not_open": (
        "{instrument_id} is in phase {phase}; try again when its next session opens",
        "合约 {instrument_id} 当前处于 {phase} 状态，请在下一交易时段再试",
    ),
    "session_target_unknown": (
        "target {target!r} is neither a calendar ID nor an exchange that has a calendar",
        "{target!r} 既不是日历编号，也不是已设置交易日历的交易所",
    ),
    "settlement_price_range": (
        "the settlement price of {instrument_id} must be within today's price limits, {lower} to {upper}, got {price}",
        "合约 {instrument_id} 的结算价须在今日涨跌停板 {lower} 至 {upper} 之间，实际为 {price}",
    ),
    "settlement_prices_missing": (
        "set a settlement price for {instruments} first",
        "请先设置合约 {instruments} 的结算价",
    ),
    "settlement_running": ("trading day {trading_day} is being settled", "交易日 {trading_day} 正在结算"),
    "snapshot_in_recording": (
        "{instrument_id} plays a recording, so it takes no generated snapshot",
        "合约 {instrument_id} 正在回放行情，不接受模拟行情快照",
    ),
    "snapshot_invalid": (
        (
            "a market snapshot of {instrument_id} must have sorted price levels, bids below asks, and sizes of 1 to "
            "{most} lots"
        ),
        "合约 {instrument_id} 的行情快照须按价格排序、买价低于卖价，且数量在 1 至 {most} 手之间",
    ),
    "snapshot_not_next": (
        "the next market snapshot of {instrument_id} must have sequence number {expected}, got {number}",
        "合约 {instrument_id} 的下一个行情快照序号为 {expected}，实际为 {number}",
    ),
    "stop_loss": ("stop loss", "止损"),
    "take_profit": ("take profit", "止盈"),
    "text_control_character": (
        "{field} must not contain control characters, got {text!r}",
        "{field} 不能包含控制字符，实际为 {text!r}",
    ),
    "text_too_long": ("{field} must be at most {most} characters long", "{field} 不能超过 {most} 个字符"),
    "time_condition_conflict": (
        "time_condition {condition} cannot be used with price_type {price_type}; use GFD or IOC",
        "有效期类型 {condition} 不能与价格类型 {price_type} 同时使用，请改用 GFD 或 IOC",
    ),
    "time_condition_unknown": ("time_condition {value} is not a known time condition", "有效期类型 {value} 无效"),
    "title_invalid": (
        "title must be 1 to {most} characters long, with no control characters and no leading or trailing spaces",
        "标题须为 1 至 {most} 个字符，不能包含控制字符，首尾不能有空格",
    ),
    "too_many_holidays": ("holidays has {count} dates; the limit is {most}", "节假日共 {count} 天，上限为 {most} 天"),
    "too_many_recovery_codes": (
        "got {count} recovery codes; the limit is {most}",
        "恢复码共 {count} 个，上限为 {most} 个",
    ),
    "too_many_revoked_sessions": (
        (
            "user {user_id} has revoked {count} sessions within a month, which is the limit; revoke all sessions at "
            "once instead"
        ),
        "用户 {user_id} 一个月内已注销 {count} 个会话，达到上限，请改为一次性注销全部会话",
    ),
    "total_lots_exceeded": (
        "this order would add {volume} to the account's {lots} lots, including open orders; its limit of total lots "
        "is {most}",
        "账户持仓及开仓挂单共 {lots} 手，本委托将再增加 {volume} 手，总手数限额为 {most} 手",
    ),
    "totp_code_used": (
        "the one-time code is for time step {step}, but a code for step {last} was already used",
        "验证码对应时间步 {step}，而时间步 {last} 已被使用",
    ),
    "trading_account_closed": ("account {account_id} is closed and cannot trade", "账户 {account_id} 已销户，不能交易"),
    "turnover_too_large": (
        "{volume} lots at {price} are worth {turnover} yuan; the limit per order is {most} yuan",
        "{volume} 手按价格 {price} 计算的金额为 {turnover} 元，单笔委托上限为 {most} 元",
    ),
    "user_accounts_full": (
        "user {user_id} has reached the limit of {most} accounts",
        "用户 {user_id} 的账户数已达上限 {most} 个",
    ),
    "user_close_only": (
        "user {user_id} is frozen or deleted and can only close positions",
        "用户 {user_id} 已冻结或注销，只能平仓",
    ),
    "user_deleted": ("user {user_id!r} was deleted", "用户 {user_id!r} 已注销"),
    "user_lacks_trading_role": (
        "user {user_id} no longer has a role that may trade, and cannot open positions",
        "用户 {user_id} 已没有可交易的角色，不能开仓",
    ),
    "user_ids_full": (
        "the user has reached the limit of {most} stored request IDs (idempotency keys)",
        "该用户保留的请求编号已达上限 {most} 个",
    ),
    "user_not_found": ("user_id {user_id!r} does not exist", "用户 {user_id!r} 不存在"),
    "user_status_unknown": ("status {value} is not a known user status", "用户状态 {value} 无效"),
    "customer_has_password": (
        "user {user_id} has a password, and so manages their own API keys",
        "用户 {user_id} 设有密码，其密钥由本人管理",
    ),
    "key_creates_customers": (
        "an API key can create only a Trader without a password or an email address",
        "密钥只能创建没有密码和邮箱的交易员",
    ),
    "not_only_trader": (
        "user {user_id} is not a customer: a customer's only role is Trader",
        "用户 {user_id} 不是客户，客户只能有交易员角色",
    ),
    "restriction_blocks_accounts": (
        "account {account_id} is frozen or limited, so only an administrator can open another account for you",
        "账户 {account_id} 已被冻结或设有限额，新账户须由管理员开立",
    ),
    "user_stopped": (
        "user {user_id} has been stopped and cannot place any order",
        "用户 {user_id} 已被停止交易，不能下单",
    ),
    "user_work_limit": (
        (
            "user {user_id} sent too much at once (the limit is the equivalent of {cancels} cancels or {trades} "
            "trades); this request was not executed, so send it again"
        ),
        "用户 {user_id} 同时提交的工作量超过了 {cancels} 笔撤单或 {trades} 笔成交，本请求未执行，请重新发送",
    ),
    "username_invalid": (
        "username must be 1 to {most} characters long, with no control characters and no leading or trailing spaces",
        "用户名须为 1 至 {most} 个字符，不能包含控制字符，首尾不能有空格",
    ),
    "username_taken": ("username {name!r} is already in use; choose another one", "用户名 {name!r} 已被使用，请换一个"),
    "valid_until_past": (
        "valid_until must be in the future, got {until_ns:time}",
        "有效期须晚于当前时间，实际为 {until_ns:time}",
    ),
    "volume_above_account_limit": (
        "account {account_id} may order at most {most} lots at a time, got {volume}",
        "账户 {account_id} 单笔委托最多 {most} 手，实际为 {volume}",
    ),
    "volume_below_min": (
        "volume must be at least {least} lots for {instrument_id}, got {volume}",
        "合约 {instrument_id} 的委托数量至少为 {least} 手，实际为 {volume}",
    ),
    "volume_condition_unknown": ("volume_condition {value} is not a known volume condition", "成交量类型 {value} 无效"),
    "volume_not_above_filled": (
        "the new volume must be greater than the {filled} lots already filled, got {volume}",
        "新的委托数量须大于已成交的 {filled} 手，实际为 {volume}",
    ),
    "volume_outside_limits": (
        "volume must be between {least} and {most} lots for {price_type} orders on {instrument_id}, got {volume}",
        "合约 {instrument_id} 的 {price_type} 委托数量须在 {least} 至 {most} 手之间，实际为 {volume}",
    ),
    "volume_range": (
        "volume {volume} is out of range; use 1 to {most} lots",
        "委托数量须在 1 至 {most} 手之间，实际为 {volume}",
    ),
    "with_reason": ("{message} (reason: {reason!r})", "{message}（原因：{reason!r}）"),
    "withdrawal_too_large": (
        "cannot withdraw {amount} yuan; the withdrawable amount is {free} yuan",
        "无法出金 {amount} 元，当前可取资金为 {free} 元",
    ),
    "wrong_trading_day": (
        "trading_day must be the current trading day {trading_day}, got {day}",
        "交易日须为当前交易日 {trading_day}，实际为 {day}",
    ),
}
