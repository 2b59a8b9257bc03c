"""A grammar of random queries.

`{name}` stands for a random choice from that rule, and `{name1}` for the same choice throughout one template.
`«ours¦theirs»` is written differently for DuckDB: it has no stored days or short names, and where it disagrees with
PostgreSQL, it is given a form with PostgreSQL's meaning.
"""

import random
import re

# Every query reads `t`, whose columns have these names. Each source has other expressions behind them.
COLUMNS = "log_index, seq, trading_day, timestamp, instrument_id"
SOURCES = [
    "fills",
    "fills",
    f"""(SELECT {COLUMNS}, volume, NULLIF(trade_id, 2) AS order_id, price, NULLIF(price, 3801) AS order_price, turnover,
        CASE WHEN volume > 2 THEN -turnover END AS fee, direction, imported AS counterparty,
        NULLIF(direction, 'BUY') AS client_order_id FROM trades)""",
    """(SELECT f.log_index, f.seq, b.trading_day, b.timestamp, b.instrument_id, bid_volumes[1] AS volume, order_id,
        b.ask_prices[2] AS price, bid_prices[f.volume] AS order_price, b.turnover, fee, direction, counterparty,
        client_order_id FROM fills AS f LEFT JOIN books b ON f.log_index = b.log_index AND b.volume > 1)""",
]

# The choices that end an expression.
LEAVES = {
    "int": ["volume", "order_id", "t.log_index", "seq"],
    "float": ["price", "order_price"],
    "money": ["turnover", "fee"],
    "text": ["instrument_id", "direction", "client_order_id", "counterparty"],
    "bool": ["volume > 2", "price < 3802.5", "fee >= 0", "direction = «'buy'¦'BUY'»", "counterparty = 'MARKET'"],
    "moment": ["«CAST(timestamp AS TIMESTAMP)¦shanghai(timestamp)»", "«timestamp::timestamptz¦shanghai(timestamp)»"],
    "date": ["«CAST(trading_day AS DATE)¦as_date(trading_day)»", "DATE({ns})"],
}

RULES = {
    "source": SOURCES,
    "n": ["1", "2", "3", "7", "49"],
    "op": ["=", "<>", "<", "<=", ">", ">="],
    "not": ["", "NOT"],
    "way": ["", "DESC", "NULLS FIRST", "DESC NULLS LAST"],
    "side": ["", "LEFT", "RIGHT", "FULL"],
    "ns": ["«timestamp¦shanghai(timestamp)»"],
    "day": ["«trading_day¦as_date(trading_day)»"],
    "a_day": ["'2026-12-31'", "DATE '2027-01-04'", "«'2027/01/05'¦'2027-01-05'»", "DATE '2027-01-01' + 3"],
    "a_time": [
        "{a_day}", "'2027-01-04 09:00:00.5'", "TIMESTAMP '2026-12-31 02:00:00'", "DATE '2027-01-04' + {interval}",
        "«'2027-01-04T01:30Z'¦'2027-01-04 09:30:00'»", "«TIMESTAMPTZ '2027-01-05 03:00+02'¦'2027-01-05 09:00:00'»",
    ],
    "interval": [
        "INTERVAL '9 hours'", "INTERVAL '1' DAY", "INTERVAL '-90 minutes'", "INTERVAL '1 month'",
        "CAST('30 seconds' AS INTERVAL)",
    ],
    "field": ["YEAR", "QUARTER", "MONTH", "WEEK", "DAY", "DOW", "ISODOW", "DOY"],
    "unit": ["second", "minute", "hour", "day", "week", "month", "quarter", "year"],
    "int": [
        "({int} + {int})", "({int} - {int})", "({int} * {n})", "({int} - 10)", "(-{int})", "({int} % {n})",
        "«DIV({int1}, 3)¦({int1} // 3)»", "ABS({int})", "SIGN({int})«¦::BIGINT»", "LENGTH({text})",
        "CAST({float} AS BIGINT)", "CAST({money} AS INT)«¦::BIGINT»", "CAST(volume AS SMALLINT)«¦::BIGINT»",
        "CAST({bool} AS INT)", "CAST({int} «/¦//» {n} AS BIGINT)", "TRY_CAST({text} AS INT)", "COALESCE({int}, 0)",
        "NULLIF({int}, {n})", "GREATEST({int}, {int})", "LEAST({int}, {n})", "CASE WHEN {bool} THEN {int} END",
        "CASE WHEN {bool} THEN 1000000000 ELSE 0 END«¦::BIGINT»", "EXTRACT({field} FROM {date})",
        "CASE direction WHEN «'buy'¦'BUY'» THEN {int} ELSE -volume END", "EXTRACT({field} FROM {day})",
        "EXTRACT(HOUR FROM {ns})", "(EXTRACT(MINUTE FROM {moment}) * 60)", "EXTRACT(SECOND FROM {moment})",
        "({date} - {date})", "(trading_day % 100)", "CAST(timestamp «/¦//» 60000000000 AS BIGINT)",
    ],
    "float": [
        "({float} + {int})", "({float} - {float})", "({float} * {n})", "({int} / 4::FLOAT8)", "FLOOR({int} / {n})",
        "CEIL({float} / {n})", "«ROUND({float1})¦ROUND_EVEN({float1}, 0)»", "CAST({int} AS DOUBLE PRECISION)",
        "COALESCE({float}, 0.5)", "GREATEST({float}, {int})", "CASE WHEN {bool} THEN {float} ELSE 0 END",
    ],
    "money": [
        "({money} + {money})", "({money} - {int})", "({money} * 1.5)", "(-{money})", "ABS({money})", "FLOOR({money})",
        "ROUND({money}, 2)", "CAST({money} AS DECIMAL(20, 2))", "CAST({float} AS NUMERIC(20, 2))",
        "COALESCE({money}, 0)", "LEAST({money}, {money})", "CASE WHEN {bool} THEN {money} END",
    ],
    "text": [
        "LOWER({text})", "UPPER({text})", "TRIM({text})", "SUBSTRING({text}, {n}, {n})", "({text} || {text})",
        "CONCAT({text}, '-', {int})", "CAST({int} AS TEXT)", "CAST({date} AS VARCHAR)", "COALESCE({text}, 'none')",
        "CAST(CAST({moment} AS TIMESTAMP) AS TEXT)", "CAST(CAST({ns} AS TIME) AS TEXT)",
        "CASE WHEN {bool} THEN 'yes' ELSE {text} END",
    ],
    "moment": [
        "DATE_TRUNC('{unit}', {moment})", "DATE_TRUNC('{unit}', {ns})", "DATE_TRUNC('month', {day})",
        "({moment} + {interval})", "({ns} - {interval})", "({date} + INTERVAL '9 hours')", "CAST({date} AS TIMESTAMP)",
        "«(TO_TIMESTAMP(timestamp / 1e9) AT TIME ZONE 'Asia/Shanghai')¦shanghai(timestamp)»",
        "«(timestamp AT TIME ZONE 'UTC')¦make_timestamp(timestamp // 1000)»", "GREATEST({moment}, {ns})",
        "«CAST(FLOOR(timestamp / 300e9) * 300e9 AS TIMESTAMP)¦time_bucket(INTERVAL 5 MINUTE, shanghai(timestamp))»",
    ],
    "date": ["CAST({moment} AS DATE)", "({date} + {n})", "({date} - {n})", "COALESCE({date}, '2027-01-01')"],
    "bool": [
        "({bool} AND {bool})", "({bool} OR {bool})", "(NOT {bool})", "({bool}) IS {not} TRUE",
        "({bool}) IS {not} FALSE", "{value} IS {not} NULL", "{number} {op} {number}", "{n} {op} {int}",
        "{text} {op} {text}", "{int} {op} '3'", "{int} {not} IN (1, 2, 49)", "{int} {not} IN (3, NULL)",
        "{number} {not} BETWEEN 2 AND 3802", "{int} IS {not} DISTINCT FROM {int}", "{text} {not} LIKE '%E._%'",
        "{text} {not} ILIKE '%b%'", "STARTS_WITH({text}, 'S')", "ENDS_WITH({text}, '01')", "CAST({int} AS BOOLEAN)",
        "{day} {op} {a_day}", "{a_time} {op} {ns}", "{ns} {not} BETWEEN {a_day} AND {a_time}",
        "{day} IN ({a_day}, {a_day})", "{day} {op} {date}", "{ns} {op} {moment}", "{moment} {op} {a_time}",
        "{day} {op} TIMESTAMP '2027-01-04 09:00:00'", "CAST({ns} AS TIME) {op} '09:30:00'",
        "instrument_id {not} IN («'CU2701'¦'SHFE.cu2701'», 'DCE.m2705')", "order_id {op} «'O0000000003'¦3»",
        "{moment} - {moment} {op} INTERVAL '1 hour'",
    ],
    "number": ["{int}", "{float}", "{money}"],
    "value": ["{int}", "{float}", "{money}", "{text}", "({bool})", "{moment}", "{date}"],
    # These may differ in their last digits, so nothing is computed from them.
    "inexact": [
        "SQRT(ABS({number}))", "LN(ABS({number}) + 1)", "LOG(ABS({int}) + 1)", "LOG(2, volume)", "EXP({int} % 9)",
        "POWER({float}, 2)", "POWER(LENGTH({text}) % 40, 9)", "POWER(2, volume % 50)", "POWER(volume, -1)",
        "{float} / NULLIF({number}, 0)", "fee / {n}", "CAST({float} AS REAL)", "EXTRACT(EPOCH FROM {moment} - {ns})",
        "«EXTRACT(EPOCH FROM timestamp)¦timestamp / 1e9»",
    ],
    "spread": ["STDDEV", "STDDEV_SAMP", "STDDEV_POP", "VARIANCE", "VAR_POP"],
    "total": ["SUM", "AVG", "MIN", "MAX", "COUNT"],
    "end": ["FIRST", "LAST"],
    "call": [
        "COUNT(*)", "COUNT(DISTINCT {value})", "{total}({number})", "SUM({int})", "SUM(DISTINCT {int})",
        "SUM(timestamp)", "MIN({value})", "MAX({value})", "{spread}({number})", "MEDIAN({float})",
        "QUANTILE({int}, 0.25)", "QUANTILE_CONT({float}, 0.3)", "QUANTILE_DISC({float}, 0.75)",
        "{end}({value}«¦ ORDER BY log_index, seq»)", "{end}({value} ORDER BY {value} {way}«¦, log_index, seq»)",
    ],
    "aggregate": [
        "{call}", "{call}", "{call}", "{call} FILTER (WHERE {bool})", "{call} FILTER (WHERE {bool})",
        "ROUND(AVG({int}))", "ROUND(SUM({int}) / 8, 2)",
        "SUM({float} * volume) / SUM(volume)", "«CORR(price, {money1})¦NULLIF(CORR(price, {money1}), 'NaN')»",
    ],
    "partition": ["", "PARTITION BY instrument_id", "PARTITION BY {date}, direction"],
    "in_order": ["{partition} ORDER BY {value} {way}«¦, log_index, seq»", "{partition} ORDER BY log_index {way}, seq"],
    "frame": ["ROWS {n} PRECEDING", "ROWS BETWEEN {n} PRECEDING AND CURRENT ROW", "ROWS UNBOUNDED PRECEDING"],
    "window": [
        "ROW_NUMBER() OVER ({in_order})", "NTILE({n}) OVER ({in_order})", "LAG({value}) OVER ({in_order})",
        "LEAD({number}, {n}, 0) OVER ({in_order})", "RANK() OVER ({partition} ORDER BY {value} {way})",
        "DENSE_RANK() OVER ({partition} ORDER BY {value} {way}, volume)", "FIRST_VALUE({value}) OVER ({in_order})",
        "LAST_VALUE({value}) OVER ({in_order} ROWS BETWEEN UNBOUNDED PRECEDING AND UNBOUNDED FOLLOWING)",
        "{total}({number}) OVER ({partition})", "{total}({number}) OVER ({partition} ORDER BY {value} {way})",
        "{total}({number}) OVER ({in_order} {frame})", "{spread}(price) OVER ({in_order} {frame})",
        "{total}({number}) FILTER (WHERE {bool}) OVER ({in_order} {frame})", "{spread}({money}) OVER ({partition})",
    ],
    "condition": [
        "{int} {not} IN (SELECT NULLIF(volume, {n}) FROM trades WHERE log_index < 5)",
        "{not} EXISTS (SELECT 1 FROM trades x WHERE x.log_index = t.log_index AND x.volume {op} t.volume)",
        "price {op} (SELECT MAX(x.price) FROM trades x WHERE x.trading_day = t.trading_day AND x.volume = {n})",
        "{date} {op} (SELECT MAX({day}) FROM trades WHERE log_index < 30)",
    ],
    "choice": ["CASE WHEN {bool} THEN 1 ELSE -1 END", "IF({bool}, 2, 0)", "CASE seq WHEN 0 THEN 1 WHEN 1 THEN 5 END"],
    "weighted": [
        "{choice}", "({choice} + 1)", "(volume * {choice})", "({int} - {choice})", "(price * {choice})",
        "CASE WHEN {bool} THEN {choice} ELSE 7 END",
    ],
    "rows": ["{source} AS t", "{source} AS t WHERE {bool}"],
    "keyed": ["(SELECT {int} % 9 AS k, COUNT(*) AS n FROM {rows} GROUP BY 1)"],
    "query": [
        "SELECT {value} AS a, {inexact} AS b, {inexact} AS c FROM {rows}",
        "SELECT {value} FROM {rows} ORDER BY {value} {way}, log_index, seq LIMIT 20 OFFSET {n}",
        "SELECT {int} AS volume, price FROM {rows} ORDER BY t.volume {way}, t.log_index DESC, t.seq LIMIT 30",
        "SELECT log_index, seq, {inexact} AS a, {inexact} AS b FROM {source} AS t WHERE {bool} AND {condition}",
        "SELECT DISTINCT {value} AS a, {bool} AS b FROM {rows}",
        "SELECT DISTINCT ON ({value1}) {int} FROM {rows} ORDER BY {value1}, volume {way}, log_index {way}, seq",
        "SELECT {aggregate}, {aggregate} AS b, {aggregate} AS c FROM {rows}",
        "SELECT {value} AS k, {aggregate} AS a, {aggregate} AS b FROM {rows} GROUP BY k ORDER BY 1 {way} LIMIT 50",
        "SELECT {value1} AS k, {aggregate} FROM {rows} GROUP BY {value1}, direction HAVING SUM({int}) > {n}",
        "SELECT volume, SUM({int}) FROM {rows} GROUP BY 1 ORDER BY MAX({int}) {way}, volume LIMIT 5",
        "SELECT {weighted1} AS k, COUNT(*) FROM {rows} GROUP BY 1 ORDER BY {weighted1} {way} LIMIT 20",
        "SELECT seq, COUNT(*) FROM {rows} GROUP BY {weighted1}, seq ORDER BY {weighted1} {way}, seq LIMIT 20",
        "SELECT log_index, seq, {window} AS a, {window} AS b, {window} AS c FROM {rows}",
        "SELECT {window} FROM {rows} ORDER BY log_index, seq LIMIT 40",
        "SELECT log_index, seq, {total}({number}) OVER w AS a FROM {rows} WINDOW w AS ({in_order} {frame})",
        """SELECT trading_day, {total}(SUM({number})) OVER w AS a, {spread}(SUM(fee)) OVER w AS b FROM {rows}
            GROUP BY 1 WINDOW w AS (ORDER BY trading_day {frame})""",
        "SELECT {number} AS a FROM {rows} UNION ALL SELECT {int} FROM {rows}",
        "SELECT {text} AS a FROM {rows} UNION SELECT {text} FROM {rows} ORDER BY a {way} LIMIT 9",
        "SELECT k, a.n, b.n AS m FROM {keyed} a {side} JOIN {keyed} b USING (k) ORDER BY k {way}, 2, 3 LIMIT 30",
        """SELECT k, SUM(a.n) AS n, COUNT(c.k) AS m FROM {keyed} a {side} JOIN {keyed} b USING (k)
            {side} JOIN {keyed} c USING (k) GROUP BY k""",
        "SELECT a.k, b.n FROM {keyed} a {side} JOIN {keyed} b ON a.k = b.k AND a.n {op} b.n",
        """WITH days (d, began, side) AS (SELECT {day}, MIN({ns}), direction FROM {rows} GROUP BY 1, 3),
            again AS (SELECT * FROM days)
            SELECT CAST(d AS DATE), DATE_TRUNC('{unit}', began) AS b FROM again
            WHERE d {op} {a_day} OR began {op} {a_time} AND side = «'Sell'¦'SELL'»""",
    ],
}  # fmt: skip

PLACEHOLDER = re.compile(r"\{([a-z_]+)(1?)\}")
# Beside a time in UTC, a literal with an offset counts in UTC. Its form for DuckDB is otherwise in Shanghai time.
OFFSET_BESIDE_UTC = re.compile(r"(make_timestamp\(timestamp // 1000\)»\)* [<=>]+ «[^¦]*(?:Z|\+02)'¦)('[^']*')")
TWO_FORMS = re.compile("«([^«¦»]*)¦([^«¦»]*)»")


def random_query(seed):
    """Return a query for the exchange, and the same one for DuckDB."""
    text = " ".join(expand("query", random.Random(seed), depth=0).split())
    text = OFFSET_BESIDE_UTC.sub(r"\1(TIMESTAMP \2 - INTERVAL 8 HOUR)", text)
    return both_forms(text)


def both_forms(text):
    ours = theirs = text
    while "«" in ours:
        ours = TWO_FORMS.sub(r"\1", ours)
        theirs = TWO_FORMS.sub(r"\2", theirs)
    return ours, theirs


def expand(rule, rng, depth):
    choices = RULES[rule]
    if rule in LEAVES:
        if rng.random() < 0.2 + 0.3 * depth:
            choices = LEAVES[rule]
        depth += 1
    repeated = {}

    def fill(match):
        text = expand(match[1], rng, depth)
        return repeated.setdefault(match[1], text) if match[2] else text

    return PLACEHOLDER.sub(fill, rng.choice(choices))
