/** A report's chart of bars and trades. It is SVG, because a class has hundreds of them and they must print. */
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { mergeMarks, priceLabels } from '../../core/axis'
import type { Candle } from '../../core/bars'
import { formatTime, price } from '../../core/format'
import { PERIOD_NAMES_ZH } from '../../core/periods'
import { instrumentName } from '../../core/products'
import { inLanguage, t } from '../../core/words'
import type { ChartData } from './reportData'

// In pixels
const HEIGHT = 200 // without the time axis
const TIME_AXIS = 16
const PRICE_AXIS = 56
const MARGIN = 24 // for the marks of the highest and lowest trades
const BAR_MAX = 16
const TIME_LABEL = 130 // least distance between two labels
const TICKS_MIN = 6 // of the price axis, so that a flat market has labels too

export function TradeChart({ chart }: { chart: ChartData }) {
  const box = useRef<HTMLDivElement>(null)
  const [width, setWidth] = useState(0)
  useLayoutEffect(() => {
    const observer = new ResizeObserver(([entry]) => setWidth(entry!.contentRect.width))
    observer.observe(box.current!)
    return () => observer.disconnect()
  }, [])
  const bars = chart.bars.value.filter((bar) => bar.timestamp >= chart.from_ms)
  const id = chart.instrument.instrument_id
  return (
    <section class="panel">
      <h2>
        {id} {instrumentName(chart.instrument)}{' '}
        <small class="dim">
          {t('aboutTradeMarks', inLanguage([PERIOD_NAMES_ZH[chart.period].replace('线', ''), chart.period]))}
        </small>
      </h2>
      <div ref={box} class="trade-chart">
        {!bars.length ? <p class="empty">{t('noBars')}</p> : width > 0 && <Plot {...{ chart, bars, width }} />}
      </div>
    </section>
  )
}

function Plot({ chart, bars, width }: { chart: ChartData; bars: Candle[]; width: number }) {
  const { instrument_id, price_tick: tick } = chart.instrument
  const prices = [...bars.flatMap((bar) => [bar.low, bar.high]), ...new Set(chart.trades.map((trade) => trade.price))]
  const low = Math.min(...prices)
  const high = Math.max(...prices)
  const span = (Math.max(high - low, TICKS_MIN * tick) * HEIGHT) / (HEIGHT - 2 * MARGIN)
  const top = (high + low + span) / 2
  const right = width - PRICE_AXIS
  const step = Math.min(BAR_MAX, (right - BAR_MAX) / bars.length)
  const x = (at: number) => +(right - BAR_MAX / 2 - (bars.length - at - 0.5) * step).toFixed(1)
  const y = (value: number) => +(((top - value) / span) * HEIGHT).toFixed(1)
  const fills = chart.trades.map((trade) => {
    const at = bars.findLastIndex((bar) => bar.timestamp <= trade.trade_time_ns / 1e6)
    return { x: x(Math.max(0, at)), y: y(trade.price), buys: trade.direction === 'BUY', lots: trade.volume }
  })
  const candles = (rising: boolean) => {
    const chosen = [...bars.entries()].filter(([, bar]) => bar.close >= bar.open === rising)
    const wicks = chosen.map(([at, bar]) => `M${x(at)} ${y(bar.high)}V${y(bar.low)}`)
    const bodies = chosen.map(
      ([at, bar]) => `M${x(at)} ${y(Math.max(bar.open, bar.close)) - 0.5}V${y(Math.min(bar.open, bar.close)) + 0.5}`,
    )
    return (
      <g class={rising ? 'up' : 'down'}>
        <path d={wicks.join('')} stroke-width={Math.min(1, step)} />
        <path d={bodies.join('')} stroke-width={step * 0.7} />
      </g>
    )
  }
  const every = Math.ceil(TIME_LABEL / step)
  const timeOf = ({ timestamp }: Candle) => {
    const moment = formatTime(timestamp * 1e6, 'moment')
    return chart.period === '1d' ? moment.slice(0, 10) : chart.period === '3s' ? moment.slice(5) : moment.slice(5, 16)
  }
  return (
    <svg viewBox={`0 0 ${width} ${HEIGHT + TIME_AXIS}`} role="img" aria-label={`${t('chart')} ${instrument_id}`}>
      {priceLabels(top - span, top, HEIGHT, tick).map((label) => (
        <g key={label.price}>
          <path class="grid" d={`M0 ${label.y}H${right}`} />
          <text x={right + 4} y={label.y + 4}>
            {price(label.price, tick)}
          </text>
        </g>
      ))}
      {bars.map(
        (bar, at) =>
          (bars.length - 1 - at) % every === 0 &&
          x(at) > TIME_LABEL / 3 && (
            <text key={bar.timestamp} x={x(at)} y={HEIGHT + TIME_AXIS - 4} text-anchor="middle">
              {timeOf(bar)}
            </text>
          ),
      )}
      {candles(true)}
      {candles(false)}
      {mergeMarks(fills).map(({ x, y, buys, lots }) => (
        <text key={`${x} ${y} ${buys}`} class="mark" x={x - 5} y={y + (buys ? 12 : -3)}>
          {`${buys ? '▲' : '▼'}${lots}`}
        </text>
      ))}
    </svg>
  )
}
