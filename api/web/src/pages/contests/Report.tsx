/** One entrant's printable report of a round: their figures, and their trades on a chart and in a list. */
import { useEffect, useMemo, useRef, useState } from 'preact/hooks'
import type { Contest, Leaderboard, Standing, Trade, TradeStatistics } from '../../core/api'
import { money, percent, signed, trend } from '../../core/format'
import type { Length, Period } from '../../core/periods'
import { usePages, useQuery } from '../../core/queries'
import { filter, route } from '../../core/route'
import { retryImport } from '../../core/session'
import { instruments } from '../../core/state'
import { theme } from '../../core/theme'
import { t, type Word } from '../../core/words'
import { TRADES } from '../../parts/AccountTables'
import type * as Charts from '../../parts/Chart'
import { Loading, Page, Pairs, Panel, type Pair } from '../../parts/Layout'
import { List } from '../../parts/List'
import { returnText, scoreText, standingsName } from './standings'

const TRADES_MAX = 1_000
const BARS_MAX = 240 // between the first trade and the end of the round
const PERIODS: [Period, Length, seconds: number][] = [
  ['3s', ['second', 3], 3],
  ['1m', ['minute', 1], 60],
  ['5m', ['minute', 5], 300],
  ['15m', ['minute', 15], 900],
  ['60m', ['hour', 1], 3_600],
  ['1d', ['day', 1], 86_400],
]
// The profit shows on a phone too.
const COLUMNS = TRADES.filter((one) => one.rank !== 3).map((one) =>
  one.title === 'closeProfit' ? { ...one, rank: 1 as const } : one,
)
const NO_INDICATORS = [] as const
const NO_PARAMETERS = {}

// On a recording, commands are 1 ns apart. A number would round the finish, and so drop or add trades.
type ExactLeaderboard = Omit<Leaderboard, 'finished_ns'> & { finished_ns: string | null }

const amount = (name: Word, value: number): Pair => [name, signed(money(value), value), trend(value)]
const endingAt = (time_ns: string | null) => (time_ns ? `&end_ns=${time_ns}` : '')

/** Print in the light theme, because a canvas does not follow the style sheet for printing. */
async function printReport(): Promise<void> {
  const before = theme.value
  theme.value = 'light'
  for (let frames = 0; frames < 3; frames++) await new Promise(requestAnimationFrame)
  print()
  theme.value = before
}

/** The report of the entrant whose account is in the URL. Only an organiser learns the accounts of others. */
export function Report({ contest }: { contest: Contest }) {
  const { query } = route.value
  const round = Number(query.get('round')) || contest.round
  const { data: board, error } = useQuery<ExactLeaderboard>(
    `/api/contests/${contest.contest_id}/leaderboard?round=${round}&big_integers=text`,
  )
  const one = board?.standings.find((row) => row.account_id && row.account_id === query.get('account'))
  const tools = (
    <span class="tools">
      <button type="button" onClick={() => ['view', 'account', 'round'].forEach((name) => filter(name, ''))}>
        {t('leaderboard')}
      </button>
      <button type="button" class="main" disabled={!one} onClick={printReport}>
        {t('print')}
      </button>
    </span>
  )
  const about = `${contest.name} · ${t('roundNumber', round)}`
  if (!board || !one)
    return (
      <Page title="entrantReport" about={about} tools={tools}>
        <Loading error={board ? t('notInRound') : error} />
      </Page>
    )
  const figures: (Pair | false)[] = [
    ['personName', <b key="name">{one.name}</b>],
    !!one.student_number && ['studentNumber', one.student_number],
    !!one.group && ['entrantGroup', one.group],
    ['standingsAt', round === contest.round ? standingsName(contest) : t('finalStandings')],
    ['rank', one.rank && `${one.rank} / ${board.standings.filter((row) => row.rank).length}`],
    contest.scoring !== 'return' && ['score', scoreText(contest, one.score)],
    ['totalReturn', returnText(one.return_rate), trend(one.return_rate)],
    amount('profit', one.profit),
    ['balance', money(one.equity)],
    ['maxDrawdown', percent(one.max_drawdown)],
    ['trades', one.trades],
    ['volume', one.lots],
  ]
  return (
    <div class="report">
      <Page title="entrantReport" about={about} tools={tools}>
        <Pairs of={figures.filter((pair) => pair !== false)} />
        {one.disqualified && <p class="wrong">{`${t('disqualified')}: ${one.reason}`}</p>}
        <ProfitParts standing={one} until={board.finished_ns} />
        <Trades key={one.account_id} account_id={one.account_id!} until={board.finished_ns} />
      </Page>
    </div>
  )
}

/** The parts that add up to an entrant's profit, and the lots that were open at the end of the round. */
function ProfitParts({ standing, until }: { standing: Standing; until: string | null }) {
  const { data, error } = useQuery<TradeStatistics>(
    `/api/data/statistics/trades?account_id=${standing.account_id}${endingAt(until)}`,
  )
  if (!data) return <Loading error={error} />
  const open = data.by_instrument.flatMap((row) =>
    (['long', 'short'] as const).flatMap((side) => {
      const lots = row[`${side}_change`] ?? 0
      return lots > 0 ? [t('positionLots', row.instrument_id, t(side), lots)] : []
    }),
  )
  const { profit, adjustment = 0 } = standing
  // A result does not store the prices that valued its positions, so their profit is the remainder.
  const rest = Math.round((profit - data.total_profit + data.total_commission - adjustment) * 100) / 100 || 0
  const parts = [
    amount('closeProfit', data.total_profit),
    amount('fee', -data.total_commission || 0),
    (open.length > 0 || rest !== 0) && amount(open.length ? 'floatProfit' : 'otherProfit', rest),
    adjustment !== 0 && amount('adjustment', adjustment),
    amount('profit', profit),
  ]
  return (
    <Panel title="profitParts">
      <Pairs of={parts.filter((pair) => pair !== false)} />
      {open.length > 0 && <p>{t(until ? 'openAtFinish' : 'openNow', open.join(', '))}</p>}
    </Panel>
  )
}

/** An account's trades until the end of the round. Later ones only close its positions, and do not count. */
function Trades({ account_id, until }: { account_id: string; until: string | null }) {
  const { rows, total, error, more } = usePages<Trade>(
    `/api/trades/account/${account_id}?past=true${endingAt(until)}`,
    'trades',
  )
  // On a recording's own dates, the exchange's time is not today's.
  const clock = useQuery<{ state_time_ns: number }>(until ? undefined : '/api/time')
  const end_ns = until ? Number(until) : clock.data?.state_time_ns
  const loading = !rows || (!!more && rows.length < TRADES_MAX)
  useEffect(() => {
    if (loading) more?.()
  }, [rows])
  const charted = useMemo(() => {
    const valid = rows?.filter((one) => !one.busted).reverse() ?? []
    const ids = [...new Set(valid.map((one) => one.instrument_id))]
    return ids.map((id) => valid.filter((one) => one.instrument_id === id))
  }, [rows])
  if (loading || end_ns === undefined) return <Loading error={error || clock.error} />
  return (
    <>
      {more && <p class="high">{t('newestTradesOnly', rows.length, total)}</p>}
      {charted.map((trades) => (
        <TradeChart key={trades[0]!.instrument_id} trades={trades} end={end_ns / 1e6} />
      ))}
      <List
        small
        name="trades"
        rows={[...rows].reverse()}
        columns={COLUMNS}
        id={(one) => one.trade_id + one.order_id}
      />
    </>
  )
}

/** One instrument's bars from just before its trades, which are given oldest first, until `end` in ms. */
function TradeChart({ trades, end }: { trades: Trade[]; end: number }) {
  const [charts, setCharts] = useState<typeof Charts>()
  useEffect(() => {
    void retryImport(() => import('../../parts/Chart')).then(setCharts)
  }, [])
  const pen = useRef(undefined)
  const instrument = instruments.value.get(trades[0]!.instrument_id)
  const [from, to] = [trades[0]!.trade_time_ns / 1e6, Math.max(end, trades.at(-1)!.trade_time_ns / 1e6)]
  const [period, length, seconds] = PERIODS.find((one) => to - from <= one[2] * 1_000 * BARS_MAX) ?? PERIODS.at(-1)!
  const margin = 30 * seconds * 1_000
  if (!instrument) return null
  return (
    <Panel>
      <h2>
        {instrument.instrument_id} <small class="dim">{t('aboutTradeMarks', period)}</small>
      </h2>
      <div class="bars">
        {charts && (
          <charts.Chart
            instrument={instrument}
            period={period}
            length={length}
            indicators={NO_INDICATORS}
            parameters={NO_PARAMETERS}
            trades={trades}
            range={[from - margin, Math.ceil(to)]}
            lines={() => null}
            pen={pen}
            drawn={() => {}}
          />
        )}
      </div>
    </Panel>
  )
}
