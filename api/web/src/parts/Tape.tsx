/** The latest trades, one row for each tick (分笔), with their effect on the open interest (增仓 and 开平). */
import { useEffect, useState } from 'preact/hooks'
import type { PublicTrade, Tick } from '../core/api'
import { whenVolumeFalls } from '../core/busts'
import { formatTime, price, signed } from '../core/format'
import { call, patiently } from '../core/session'
import { connection, listen, subscribe } from '../core/socket'
import { throttled } from '../core/throttle'
import { language, t } from '../core/words'

const PRINTS = 40
const LOADED = 100 // trades

type Print = Pick<PublicTrade, 'trade_id' | 'price' | 'volume' | 'direction' | 'trade_time_ns' | 'log_index'>
type Mark = Pick<Tick, 'log_index' | 'volume' | 'open_interest'>
type Row = Print & { interest?: number }

/** Combine trades that have the same key into one row, with the price and side of the newest. */
function combine(prints: Print[], key: (one: Print) => number): Print[] {
  const rows = new Map<number, Print>()
  for (const one of prints) {
    const newer = rows.get(key(one))
    rows.set(key(one), newer ? { ...newer, volume: newer.volume + one.volume } : one)
  }
  return [...rows.values()]
}

const byEntry = (prints: Print[]) => combine(prints, (one) => one.log_index)

/** Return the newest prints of two lists. A log entry can arrive through both REST and the socket. */
function joined(some: Print[], others: Print[]): Print[] {
  const unique = new Map([...some, ...others].map((one) => [one.log_index, one]))
  return [...unique.values()].sort((a, b) => b.log_index - a.log_index).slice(0, PRINTS)
}

/** Return one row for each tick, as only ticks have the open interest. Both lists are newest first. */
export function withInterest(prints: Print[], marks: Mark[]): Row[] {
  const before = (one: Print) => marks.findIndex((mark) => mark.log_index < one.log_index)
  return combine(prints, (one) => (before(one) > 0 ? -before(one) : one.log_index)).map((row) => {
    const [from, to] = [marks[before(row)], marks[before(row) - 1]]
    const complete = from && to && to.volume - from.volume === row.volume // not after an outage, a bust or a settlement
    return complete ? { ...row, interest: to.open_interest - from.open_interest } : row
  })
}

/** Name a trade as Chinese terminals do. English has no such terms, so it shows only the change. */
export function nature({ interest, volume, direction }: Row): string {
  if (interest === undefined) return ''
  const [taker, other] = direction === 'BUY' ? ['多', '空'] : ['空', '多']
  if (Math.abs(interest) === volume) return interest > 0 ? '双开' : '双平'
  return interest > 0 ? `${taker}开` : interest < 0 ? `${other}平` : `${taker}换`
}

/** Return a row's date, unless the row above it has the same. */
export function dateAbove(row: Print, newer: Print | undefined): string | undefined {
  const date = formatTime(row.trade_time_ns, 'day')
  return date === formatTime(newer?.trade_time_ns, 'day') ? undefined : date
}

/** The terminal subscribes to the instrument's ticks and bars. */
export function Tape({ instrument, tick }: { instrument: string; tick: number }) {
  const [rows, show] = useState<Row[]>([])
  useEffect(() => {
    let [prints, marks]: [Print[], Mark[]] = [[], []]
    const draw = throttled(() => show(withInterest(prints, marks)))
    let loading = new AbortController()
    let pushed: Print[] = [] // since the last load began
    const read = () => call<{ trades: PublicTrade[] }>('GET', `/api/market/trades/${instrument}?limit=${LOADED}`)
    const load = async () => {
      loading.abort()
      loading = new AbortController()
      const { signal } = loading
      pushed = []
      const { trades } = await patiently(read, signal, () => {})
      if (signal.aborted) return
      const cut = trades.length === LOADED && trades.at(-1)!.log_index // its other trades are missing
      prints = joined(pushed, byEntry(trades.filter((one) => !one.busted && one.log_index !== cut)))
      draw.request()
    }
    const reload = () => void load().catch(() => {})
    const unsubscribe = subscribe({ channels: ['trades'], instruments: [instrument] }, reload)
    const unwatchVolume = whenVolumeFalls(instrument, reload)
    const unwatchConnection = connection.subscribe(() => (marks = [])) // or all missed trades would share one row
    if (connection.peek() !== 'live') reload()
    const unlisten = listen((m) => {
      if (m.type === 'trades' && m.instrument_id === instrument) {
        const added = byEntry(m.trades.toReversed())
        pushed = joined(added, pushed)
        prints = joined(added, prints)
      } else if (m.type === 'kline' && m.instrument_id === instrument && m.corrected) reload()
      else if (m.type === 'tick' && m.instrument_id === instrument && m.volume !== marks[0]?.volume)
        marks = [m, ...marks].slice(0, PRINTS + 1)
      else return
      draw.request()
    })
    return () => {
      loading.abort()
      unlisten()
      unwatchVolume()
      unwatchConnection()
      unsubscribe()
      draw.cancel()
    }
  }, [instrument])
  const chinese = language.value === 'zh'
  return (
    <div class={chinese ? 'tape named' : 'tape'} tabIndex={0} role="group" aria-label={t('tape')}>
      <p>
        <small>{t('tapeTime')}</small>
        <small>{t('price')}</small>
        <small>{t('volume')}</small>
        <small title={t('aboutInterestChange')}>{t('interestChange')}</small>
        {chinese && <small>{t('offset')}</small>}
      </p>
      <ol>
        {rows.map((one, at) => (
          <li
            key={one.trade_id}
            data-date={dateAbove(one, rows[at - 1])}
            class={one.direction === 'BUY' ? 'up' : 'down'}
          >
            <time>{formatTime(one.trade_time_ns)}</time>
            <b>{price(one.price, tick)}</b>
            <span>{one.volume}</span>
            <span>{one.interest === undefined ? '' : signed(String(one.interest), one.interest)}</span>
            {chinese && <b>{nature(one)}</b>}
          </li>
        ))}
      </ol>
    </div>
  )
}
