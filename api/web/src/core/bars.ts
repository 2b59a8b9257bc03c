/** K-line bars for the charts: pages of closed bars over REST, and the open bar over the WebSocket. */
import type { KLineData } from 'klinecharts'
import type { Instrument, QueryResult } from './api'
import { whenVolumeFalls } from './busts'
import type { Period } from './periods'
import { call } from './session'
import { connection, listen, subscribe } from './socket'
import { throttled } from './throttle'

export const PAGE = 500 // bars
const BARS_MS = 250
const RETRY_MS = 2_000

/** A bar with its start in ms. `turnover` is divided by the contract multiplier, so turnover / volume is the average price. */
export interface Candle extends KLineData {
  volume: number
  turnover: number
  open_interest: number
  trading_day?: number
}

/** The bars of one instrument and period. Call `close` to end its retries and its subscription. */
export const barFeed = (instrument: Instrument, period: Period): Feed =>
  period === '1w' ? weekly(exchangeFeed(instrument, '1d')) : exchangeFeed(instrument, period)

type Feed = ReturnType<typeof exchangeFeed>

function exchangeFeed({ instrument_id, volume_multiple }: Instrument, period: Exclude<Period, '1w'>) {
  let open = true
  let unsubscribe = () => {}
  const candle = (row: Candle, start_ns: number): Candle => ({
    ...row,
    timestamp: Math.round(start_ns / 1e6),
    turnover: row.turnover / volume_multiple,
  })

  /** Fetch the page of bars before a time in ms, or the latest page, oldest first. `waiting` gets each error. */
  async function page(before?: number, waiting?: (message: string) => void): Promise<Candle[]> {
    while (open) {
      try {
        const { columns, data } = await call<QueryResult>(
          'GET',
          `/api/market/kline/${instrument_id}?period=${period}&limit=${PAGE}${before ? `&end_ns=${BigInt(before) * 1_000_000n - 1n}` : ''}`,
        )
        return (data as unknown as unknown[][])
          .map((row) => Object.fromEntries(columns.map((name, i) => [name, row[i]])) as Candle)
          .map((row) => candle(row, row.timestamp))
      } catch (error) {
        waiting?.((error as Error).message) // the history may be busy, or there may be no leader
        await new Promise((done) => setTimeout(done, RETRY_MS))
      }
    }
    return []
  }

  /**
   * Keep a copy of the bars current. `replaced` gets the latest page with the open bar: at first, and again whenever the
   * copy may be wrong, after a reconnect or a bust. `changed` gets the changes in between. Without `replaced`, nothing
   * is fetched.
   */
  function watch(changed: (bars: Candle[]) => void, replaced?: (bars: Candle[]) => void): void {
    const moved = new Map<number, Candle>() // latest state of each bar, by start time
    let loading: Promise<Candle[]> | undefined // changes wait for it, so that no bar is drawn after a gap
    const draw = throttled(() => {
      if (loading) return
      changed([...moved.values()])
      moved.clear()
    }, BARS_MS)
    const reload = async () => {
      if (!replaced) return
      moved.clear() // the socket is about to send the open bar again
      const request = page()
      loading = request
      const closed = await request
      if (!open || loading !== request) return
      const lastClosed = closed.at(-1)?.timestamp ?? 0
      const newer = [...moved.values()].filter((bar) => bar.timestamp > lastClosed)
      loading = undefined
      replaced([...closed, ...newer])
      draw.request()
    }
    const unlisten = listen((m) => {
      if (m.type !== 'kline' || m.instrument_id !== instrument_id || m.period !== period) return
      if (m.corrected) void reload()
      moved.set(m.start_ns, candle(m as unknown as Candle, m.start_ns))
      draw.request()
    })
    const join = () => subscribe({ channels: ['kline'], instruments: [instrument_id], period }, reload)
    let leave = join()
    const unwatchVolume = whenVolumeFalls(instrument_id, () => {
      leave()
      leave = join() // only a new subscription shows whether there is still an open bar
    })
    if (connection.peek() !== 'live') void reload()
    unsubscribe = () => {
      unlisten()
      unwatchVolume()
      leave()
      draw.cancel()
      unsubscribe = () => {}
    }
  }

  return {
    page,
    watch,
    isOpen: () => open,
    close: () => {
      open = false
      unsubscribe()
    },
  }
}

const WEEK_MS = 7 * 86_400_000
const MONDAY_MS = Date.parse('1970-01-05T00:00:00+08:00')
const mondayOf = ({ timestamp }: Candle) => timestamp - ((timestamp - MONDAY_MS) % WEEK_MS)

/** Combine a feed's daily bars, which start at midnight of their trading day, into weeks. */
export function weekly(daily: Feed): Feed {
  const known = new Map<number, Candle>()
  const weeksOf = (changed: Candle[]): Candle[] => {
    for (const day of changed) known.set(day.timestamp, day)
    const all = [...known.values()].sort((a, b) => a.timestamp - b.timestamp)
    return [...new Set(changed.map(mondayOf))]
      .map((timestamp) =>
        all
          .filter((day) => mondayOf(day) === timestamp)
          .reduce((week, day) => ({
            ...day,
            open: week.open,
            high: Math.max(week.high, day.high),
            low: Math.min(week.low, day.low),
            volume: week.volume + day.volume,
            turnover: week.turnover + day.turnover,
          })),
      )
      .map((week) => ({ ...week, timestamp: mondayOf(week) }))
  }
  // The oldest week of a full page may begin on the next page.
  const wholeWeeksOf = (days: Candle[]) => weeksOf(days).slice(days.length >= PAGE ? 1 : 0)
  return {
    ...daily,
    page: async (before) => wholeWeeksOf(await daily.page(before)),
    watch: (changed, replaced) =>
      daily.watch(
        (days) => changed(weeksOf(days)),
        (days) => {
          known.clear()
          replaced?.(wholeWeeksOf(days))
        },
      ),
  }
}
