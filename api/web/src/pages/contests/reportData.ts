/** Loads what a report shows. A class shares the node's few query processes, so it sends one query at a time. */
import { signal, type ReadonlySignal } from '@preact/signals'
import type { Instrument, Standing, Trade, TradeStatistics } from '../../core/api'
import { barFeed, type Candle } from '../../core/bars'
import { instrumentPath, instruments } from '../../core/instruments'
import type { Period } from '../../core/periods'
import { call, patiently } from '../../core/session'

const TRADES_MAX = 1_000
const PAGE = 200
const BARS_MAX = 240 // between the first trade and the end of the round
const BARS_BEFORE = 30 // the first trade
const PERIODS: [Period, seconds: number][] = [
  ['3s', 3],
  ['1m', 60],
  ['5m', 300],
  ['15m', 900],
  ['60m', 3_600],
  ['1d', 86_400],
]

export interface ChartData {
  instrument: Instrument
  period: Period
  from_ms: number
  bars: ReadonlySignal<Candle[]> // oldest first; some may begin before `from_ms`
  trades: Trade[]
}

export interface ReportData {
  standing: Standing
  statistics: TradeStatistics
  trades: Trade[] // oldest first
  total: number // of trades, including those beyond the limit
  charts: ChartData[]
  end_ms: number // the round's finish, or the exchange's time while the round runs
}

const collator = new Intl.Collator('zh', { numeric: true })

/** Sort entrants as in a class list: by student number, and those without one last, by name. */
export function byStudentNumber(a: Standing, b: Standing): number {
  if (a.student_number && b.student_number) return collator.compare(a.student_number, b.student_number)
  if (a.student_number) return -1
  if (b.student_number) return 1
  return collator.compare(a.name, b.name)
}

interface TradePage {
  trades: Trade[]
  total: number
  next_cursor?: string | null
}

/**
 * Return a loader for the reports of one round, which share their bars. `until` is the round's finish in nanoseconds.
 * While the exchange is busy, the loader passes its message to `waiting` and tries again, until it is closed.
 */
export function reportLoader(until: string | null, waiting: (message: string) => void) {
  const closing = new AbortController()
  const get = <T>(path: string) => patiently(() => call<T>('GET', path), closing.signal, waiting)
  const series = new Map<string, ReadonlySignal<Candle[]>>()
  let end_ns = until // a running round's reports all end at the moment when the first is loaded

  async function tradesOf(account_id: string): Promise<{ trades: Trade[]; total: number }> {
    const path = `/api/trades/account/${account_id}?past=true&end_ns=${end_ns}&page_size=${PAGE}`
    let page = await get<TradePage>(path)
    const trades = page.trades
    while (page.next_cursor && trades.length < TRADES_MAX) {
      page = await get<TradePage>(`${path}&cursor=${page.next_cursor}`)
      trades.push(...page.trades)
    }
    return { trades: trades.reverse(), total: page.next_cursor ? page.total : trades.length }
  }

  /** The history has the closed bars. The last one may still be open, and then comes over the WebSocket. */
  async function barsOf(instrument: Instrument, period: Period, end_ms: number): Promise<ReadonlySignal<Candle[]>> {
    const key = `${instrument.instrument_id} ${period}`
    if (series.has(key)) return series.get(key)!
    closing.signal.throwIfAborted()
    const feed = barFeed(instrument, period)
    closing.signal.addEventListener('abort', feed.close)
    const bars = signal<Candle[]>([])
    const merge = (changed: Candle[]) => {
      const added = changed.filter((bar) => bar.timestamp <= end_ms)
      if (!added.length) return
      const byTime = new Map([...bars.peek(), ...added].map((bar) => [bar.timestamp, bar]))
      bars.value = [...byTime.values()].sort((a, b) => a.timestamp - b.timestamp)
    }
    feed.watch(merge) // subscribing first leaves no gap, so nothing needs fetching again
    merge(await feed.page(Math.ceil(end_ms), waiting))
    series.set(key, bars)
    return bars
  }

  /** Choose the shortest period whose bars fit. Between lessons there are no bars, so the calendar time is only a start. */
  async function chartOf(instrument: Instrument, trades: Trade[], end_ms: number): Promise<ChartData> {
    const first_ms = trades[0]!.trade_time_ns / 1e6
    const span_s = (end_ms - first_ms) / 1_000
    const longest = PERIODS.find(([, seconds]) => span_s <= seconds * BARS_MAX) ?? PERIODS.at(-1)!
    let chart: ChartData | undefined
    for (const [period, seconds] of PERIODS.slice(0, PERIODS.indexOf(longest) + 1).reverse()) {
      const bars = await barsOf(instrument, period, end_ms)
      const later = bars.peek().filter((bar) => bar.timestamp > first_ms).length
      const hasFirstTrade = later < bars.peek().length
      if (chart && (later > BARS_MAX || !hasFirstTrade)) break
      chart = { instrument, period, from_ms: first_ms - BARS_BEFORE * seconds * 1_000, bars, trades }
      if (later * seconds > span_s / 2) break // the market was mostly open
    }
    return chart!
  }

  async function load(standing: Standing): Promise<ReportData> {
    const account_id = standing.account_id!
    end_ns ??= (await get<{ state_time_ns: string }>('/api/time?big_integers=text')).state_time_ns // a recording has its own dates
    const end_ms = Number(end_ns) / 1e6
    const statistics = await get<TradeStatistics>(
      `/api/data/statistics/trades?account_id=${account_id}&end_ns=${end_ns}`,
    )
    const { trades, total } = await tradesOf(account_id)
    const valid = trades.filter((trade) => !trade.busted)
    const charts: ChartData[] = []
    for (const id of new Set(valid.map((trade) => trade.instrument_id))) {
      const instrument = instruments.peek().get(id) ?? (await get<Instrument>(instrumentPath(id)))
      const own = valid.filter((trade) => trade.instrument_id === id)
      charts.push(await chartOf(instrument, own, end_ms))
    }
    waiting('')
    return { standing, statistics, trades, total, charts, end_ms }
  }

  return { load, close: () => closing.abort(), isOpen: () => !closing.signal.aborted }
}
