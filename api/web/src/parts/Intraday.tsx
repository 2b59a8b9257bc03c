/** Intraday chart (分时图): the price and average price of each minute of the trading day, centred on the previous settlement price. */
import type { ComponentChildren } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import type { Instrument, TradingDay } from '../core/api'
import { barFeed, PAGE, type Candle } from '../core/bars'
import { formatTime, integer, percent, price, signed, trend } from '../core/format'
import { t } from '../core/words'
import type { Scale } from './OrderLines'

const MINUTE_MS = 60_000
const STRETCH = 120 // without trading hours, the time axis grows by this many minutes at a time
const AXIS_PX = 60
const TIMES_PX = 20
const LABEL_PX = 72 // least distance between two labels of the time axis
const LABEL_MINUTES = [15, 30, 60, 120, 240, 480]
const LINES = [1, 0.5, 0, -0.5, -1] // horizontal lines, as parts of the largest move

/** Return the start of each minute on the time axis, in ms. Breaks between sessions take no space. */
function minutesOf(instrument: Instrument, day: TradingDay, bars: Candle[]): number[] {
  const range = (start: number, count: number) => Array.from({ length: count }, (_, i) => start + i * MINUTE_MS)
  const sessions = day.calendars.find((one) => one.calendar_id === instrument.calendar)?.sessions
  if (sessions?.length)
    return sessions.flatMap(({ start_ns, end_ns }) =>
      range(Math.round(start_ns / 1e6), Math.round((end_ns - start_ns) / 1e6 / MINUTE_MS)),
    )
  const first = bars[0] && bars[0].timestamp - (bars[0].timestamp % (LABEL_MINUTES[0]! * MINUTE_MS))
  return first ? range(first, STRETCH * (1 + Math.floor((bars.at(-1)!.timestamp - first) / MINUTE_MS / STRETCH))) : []
}

/** Load the trading day's one-minute bars, and keep them current. */
function useDayBars(instrument: Instrument, day: TradingDay): Candle[] {
  const [bars, show] = useState<Candle[]>([])
  useEffect(() => {
    const feed = barFeed(instrument, '1m')
    const today = Number(day.trading_day?.replaceAll('-', ''))
    let known = new Map<number, Candle>()
    const add = (more: Candle[]) => {
      for (const bar of more) if ((bar.trading_day ?? today) === today) known.set(bar.timestamp, bar)
      if (feed.isOpen()) show([...known.values()].sort((a, b) => a.timestamp - b.timestamp))
    }
    const replace = async (page: Candle[]) => {
      const fresh = new Map<number, Candle>()
      known = fresh
      while (known === fresh) {
        add(page)
        if (page.length < PAGE || page[0]!.trading_day !== today) return
        page = await feed.page(page[0]!.timestamp)
      }
    }
    feed.watch(add, replace)
    return feed.close
  }, [instrument.instrument_id, day.trading_day])
  return bars
}

export function Intraday({
  instrument,
  day,
  lines,
}: {
  instrument: Instrument
  day: TradingDay
  lines: (scale: Scale | undefined) => ComponentChildren
}) {
  const box = useRef<HTMLDivElement>(null)
  const [[width, height], resize] = useState([0, 0])
  const [pointed, point] = useState<number>() // index of the bar under the cursor
  useLayoutEffect(() => {
    const observer = new ResizeObserver(() =>
      resize([box.current!.clientWidth - AXIS_PX, box.current!.clientHeight - TIMES_PX]),
    )
    observer.observe(box.current!)
    return () => observer.disconnect()
  }, [])
  const bars = useDayBars(instrument, day)
  const minutes = minutesOf(instrument, day, bars)
  const tick = instrument.price_tick
  const middle = instrument.pre_settlement ?? bars[0]?.open ?? 0
  const step = width / Math.max(1, minutes.length)
  let [slot, lots, value] = [0, 0, 0]
  const rows = bars.map((bar) => {
    while (minutes[slot + 1]! <= bar.timestamp) slot++
    return { ...bar, x: (slot + 0.5) * step, average: (value += bar.turnover) / (lots += bar.volume) }
  })
  const reach =
    2 *
    tick *
    Math.ceil(
      Math.max(2, ...rows.flatMap((row) => [row.close, row.average].map((one) => Math.abs(one - middle) / tick / 2))) +
        0.1,
    )
  const [split, margin] = [height * 0.75, 20] // the price pane ends at `split`, and the legend takes the top margin
  const y = (one: number) => margin + ((middle + reach - one) / (2 * reach)) * (split - 1.5 * margin)
  const priceAt = (px: number) => middle + reach - ((px - margin) / (split - 1.5 * margin)) * 2 * reach
  const path = (of: (row: (typeof rows)[number]) => number) =>
    rows.map((row, i) => `${i ? 'L' : 'M'}${row.x} ${of(row)}`).join('')
  const mostLots = Math.max(1, ...rows.map((row) => row.volume))
  const [least, most] = [Math.min, Math.max].map((pick) => pick(...rows.map((row) => row.open_interest))) as [
    number,
    number,
  ]
  const lower = (part: number) => height - part * (height - split - 4)
  const volumes = (rising: boolean) =>
    rows
      .map((row) => (row.close >= row.open === rising ? `M${row.x} ${height}V${lower(row.volume / mostLots)}` : ''))
      .join('')
  const every = LABEL_MINUTES.find((count) => count * step >= LABEL_PX) ?? 1440
  const shown = rows[pointed ?? -1] ?? rows.at(-1)
  const move = (event: PointerEvent) =>
    point(
      Math.max(
        0,
        rows.findLastIndex((row) => row.x - step / 2 <= event.offsetX),
      ),
    )
  const press = (event: KeyboardEvent) => {
    const by = { ArrowLeft: -1, ArrowRight: 1 }[event.key]
    if (by) point(Math.max(0, Math.min(rows.length - 1, (pointed ?? rows.length) + by * (event.shiftKey ? 10 : 1))))
  }
  const change = (one: number) => signed(percent((one - middle) / middle), one - middle)
  return (
    <div ref={box} class="chart intraday">
      {width > 0 && (
        <svg
          tabindex={0}
          role="img"
          aria-label={`${t('intraday')} ${instrument.instrument_id}`}
          onPointerMove={move}
          onPointerLeave={() => point(undefined)}
          onKeyDown={press}
          onBlur={() => point(undefined)}
        >
          {LINES.map((part) => {
            const at = middle + part * reach
            return (
              <g key={part} class={trend(part)}>
                <path class={part ? 'grid' : 'settled'} d={`M0 ${y(at)}H${width}`} />
                <text x={width + 4} y={y(at) + 4}>
                  {price(at, tick)}
                </text>
                <text x={width - 4} y={y(at) + (part > 0 ? 12 : -4)} text-anchor="end">
                  {part ? change(at) : t('preSettlement')}
                </text>
              </g>
            )
          })}
          {minutes.map(
            (start, i) =>
              i % every === 0 && (
                <g key={start}>
                  <path class="grid" d={`M${i * step} ${margin}V${height}`} />
                  <text x={i * step + 2} y={height + 14}>
                    {formatTime(start * 1e6).slice(0, 5)}
                  </text>
                </g>
              ),
          )}
          <path class="grid" d={`M0 ${split}H${width}V0V${height}H0`} />
          <text x={width + 4} y={split + 14}>
            {integer(mostLots)}
          </text>
          {[true, false].map((rising) => (
            <path
              key={rising}
              class={rising ? 'up' : 'down'}
              stroke-width={Math.max(1, step * 0.6)}
              d={volumes(rising)}
            />
          ))}
          <path
            class="interest"
            d={path((row) => lower(most > least ? (row.open_interest - least) / (most - least) : 0.5))}
          />
          <path class="average" d={path((row) => y(row.average))} />
          <path class="price" d={path((row) => y(row.close))} />
          {shown && <circle cx={shown.x} cy={y(shown.close)} r={3} />}
          {shown && pointed !== undefined && <path class="settled" d={`M${shown.x} ${margin}V${height}`} />}
        </svg>
      )}
      {shown && (
        <p class="legend" aria-live={pointed === undefined ? 'off' : 'polite'}>
          {formatTime(shown.timestamp * 1e6).slice(0, 5)}{' '}
          <b class={trend(shown.close - middle)}>
            {price(shown.close, tick)} {change(shown.close)}
          </b>
          <span class="average">
            {t('average')} {price(shown.average, tick)}
          </span>
          <span>
            {t('dayVolume')} {integer(shown.volume)}
          </span>
          <span class="interest">
            {t('openInterest')} {integer(shown.open_interest)}
          </span>
        </p>
      )}
      {lines(width > 0 ? { top: priceAt(0), bottom: priceAt(split), width, height: split } : undefined)}
    </div>
  )
}
