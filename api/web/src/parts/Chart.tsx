/** Candle chart with paged history, a live current bar, indicators and drawings. This module also brings the intraday chart. */
import {
  dispose,
  init,
  registerIndicator,
  registerOverlay,
  type Chart as KLineChart,
  type FormatDateParams,
} from 'klinecharts'
import type { ComponentChildren, RefObject } from 'preact'
import { useEffect, useRef, useState } from 'preact/hooks'
import type { Instrument, Trade } from '../core/api'
import { mergeMarks, priceLabels } from '../core/axis'
import { barFeed, PAGE, type Candle } from '../core/bars'
import { drawings, type Drawings } from '../core/drawings'
import { decimals, formatTime, integer, price } from '../core/format'
import type { Indicator, Length, Period } from '../core/periods'
import { language, t } from '../core/words'
import type { Scale } from './OrderLines'

export { Intraday } from './Intraday'

const ON_PRICES = new Set<string>(['MA', 'EMA', 'BOLL'])
const TICKS_MIN = 6 // of the price axis, so that a flat market has labels too

registerIndicator({
  name: 'OI',
  precision: 0,
  shouldFormatBigNumber: true,
  figures: [{ key: 'lots', title: '', type: 'line' }],
  calc: (bars) => bars.map((bar) => ({ lots: bar.open_interest })),
})
// This overlay draws nothing. The library redraws it whenever the price scale may have changed, so it reports the scale.
registerOverlay<(scale: Scale) => void>({
  name: 'scale',
  totalStep: 2,
  createPointFigures: ({ yAxis, bounding: { width, height }, overlay }) => {
    if (yAxis)
      overlay.extendData({ top: yAxis.convertFromPixel(0), bottom: yAxis.convertFromPixel(height), width, height })
    return []
  },
})
registerOverlay<Trade[]>({
  name: 'fills',
  totalStep: 2,
  createPointFigures: ({ coordinates, overlay }) => {
    const fills = overlay.extendData.map(({ direction, volume }, index) => ({
      ...coordinates[index]!,
      buys: direction === 'BUY',
      lots: volume,
    }))
    return mergeMarks(fills).map(({ x, y, buys, lots }) => ({
      type: 'text',
      ignoreEvent: true,
      attrs: {
        x,
        y: y + (buys ? 8 : -8),
        text: `${buys ? '▲' : '▼'}${lots}`,
        align: 'center',
        baseline: buys ? 'top' : 'bottom',
      },
      styles: {
        color: colour(buys ? '--up' : '--down'),
        backgroundColor: 'transparent',
        borderColor: 'transparent',
        size: 11,
      },
    }))
  },
})

// A line before the first bar of each date. Bars of different days join without a gap.
registerOverlay({
  name: 'dates',
  totalStep: 2,
  createPointFigures: ({ chart, xAxis, bounding }) => {
    const bars = chart.getDataList()
    const dateOf = (at: number) => formatTime(bars[at]!.timestamp * 1e6, 'day')
    const { from, to } = chart.getVisibleRange()
    const lines = []
    for (let at = Math.max(1, from); at < Math.min(to, bars.length); at++) {
      if (dateOf(at) === dateOf(at - 1)) continue
      const x = xAxis!.convertToPixel(at) - chart.getBarSpace().halfBar
      lines.push({ coordinates: [0, bounding.height].map((y) => ({ x, y })) })
    }
    return { type: 'line', ignoreEvent: true, attrs: lines, styles: { color: colour('--dim'), style: 'dashed' } }
  },
})

/** Write a bar's time in Shanghai. Within a day, the library's labels would have no date. */
function barTime({ timestamp, template, type }: FormatDateParams): string {
  const moment = formatTime(timestamp * 1e6, 'moment')
  if (!template.includes('HH')) return moment.slice(0, 10)
  const time = template.includes('ss') ? moment : moment.slice(0, 16)
  return type === 'xAxis' ? time.slice(5) : time
}

export function colour(name: string): string {
  return getComputedStyle(document.documentElement).getPropertyValue(name).trim()
}

function styles() {
  const [up, down, dim, line] = ['--up', '--down', '--dim', '--line'].map(colour) as [string, string, string, string]
  const bar = {
    upColor: up,
    downColor: down,
    noChangeColor: dim,
    upBorderColor: up,
    downBorderColor: down,
    noChangeBorderColor: dim,
    upWickColor: up,
    downWickColor: down,
    noChangeWickColor: dim,
  }
  const axis = { axisLine: { color: line }, tickLine: { color: line }, tickText: { color: dim } }
  const faint = { horizontal: { color: line }, vertical: { color: line } }
  return {
    candle: {
      bar,
      priceMark: { last: { upColor: up, downColor: down, noChangeColor: dim } },
      tooltip: { showRule: 'follow_cross' as const, legend: { color: dim } }, // a permanent legend would cover the candles
    },
    indicator: {
      tooltip: {
        title: { show: false },
        legend: { size: 11, marginLeft: 4, marginRight: 2, marginTop: 0, marginBottom: 0, defaultValue: '–' },
      },
      bars: [{ upColor: up, downColor: down, noChangeColor: dim }],
    },
    grid: faint,
    xAxis: axis,
    yAxis: axis,
    separator: { color: line },
  }
}

/** Return style overrides that use the page's font. The library's default font is not installed everywhere. */
function withPageFont(styles: object): object {
  const found: Record<string, unknown> = {}
  for (const [name, value] of Object.entries(styles)) {
    if (/family$/i.test(name)) found[name] = getComputedStyle(document.body).fontFamily
    else if (value && typeof value === 'object' && !Array.isArray(value)) found[name] = withPageFont(value as object)
  }
  return found
}

interface Props {
  instrument: Instrument
  period: Period
  length: Length
  indicators: readonly Indicator[]
  parameters: Partial<Record<Indicator, number[]>>
  trades: Trade[]
  lines: (scale: Scale | undefined) => ComponentChildren // drawn over the price pane
  pen: RefObject<Drawings | undefined> // receives the functions that draw on this chart
  drawn: () => void // runs when the user has finished a drawing
}

export function Chart(props: Props) {
  const { instrument: terms, period, length, indicators, parameters, trades, lines, pen, drawn } = props
  const { instrument_id: instrument, price_tick: tick } = terms
  const box = useRef<HTMLDivElement>(null)
  const chartRef = useRef<KLineChart>(undefined)
  const [scale, setScale] = useState<Scale>()
  const [state, setState] = useState<'loading' | 'noBars' | 'drawn'>('loading')

  useEffect(() => {
    const place = box.current!
    const chart = (chartRef.current = init(place, {
      locale: language.value === 'zh' ? 'zh-CN' : 'en-US',
      timezone: 'Asia/Shanghai',
      styles: styles(),
      hotkey: { enabled: false },
      thousandsSeparator: { sign: '' }, // as in the order book
      formatter: { formatBigNumber: (value) => integer(Number(value)), formatDate: barTime },
    })!)
    chart.getDom()!.tabIndex = -1 // the library's value of 1 would put it first in the tab order
    chart.setStyles(withPageFont(chart.getStyles()))
    const feed = barFeed(terms, period)
    setState('loading')
    chart.setSymbol({ ticker: instrument, pricePrecision: decimals(tick), volumePrecision: 0 })
    chart.overrideYAxis({
      paneId: 'candle_pane',
      gap: { top: 38, bottom: 16 }, // in pixels; the legend and the label of the high take the top
      createRange: ({ defaultRange: given }) => {
        const missing = Math.max(0, TICKS_MIN * tick - given.realRange)
        return {
          ...given,
          realFrom: given.realFrom - missing / 2,
          realTo: given.realTo + missing / 2,
          realRange: given.realRange + missing,
        }
      },
      createTicks: ({ range: { from, to }, bounding }) =>
        priceLabels(from, to, bounding.height, tick).map((one) => ({
          value: one.price,
          coord: one.y,
          text: price(one.price, tick),
        })),
    })
    chart.setPeriod({ type: length[0], span: length[1] })
    let latest: Candle[] = []
    let drawBar = (_bar: Candle) => {}
    chart.setDataLoader({
      getBars: async ({ type, timestamp, callback }) => {
        const shown = latest
        let bars: Candle[] = []
        if (type === 'init') bars = latest
        else if (type === 'forward' && timestamp) bars = await feed.page(timestamp)
        if (!feed.isOpen() || shown !== latest) return
        callback(bars, { forward: period === '1w' ? bars.length > 0 : bars.length >= PAGE, backward: false })
      },
      subscribeBar: ({ callback }) => (drawBar = callback),
    })
    const update = (bars: Candle[]) => {
      bars.forEach((bar) => drawBar(bar))
      if (bars.length) setState('drawn')
    }
    feed.watch(update, (bars) => {
      const firstHidden = chart.getDataList()[chart.getVisibleRange().to] // if the user has scrolled back
      latest = bars
      chart.resetData()
      if (firstHidden) chart.scrollToTimestamp(firstHidden.timestamp)
      setState(bars.length ? 'drawn' : 'noBars')
    })
    pen.current = drawings(chart, instrument, drawn)
    chart.createOverlay({
      name: 'scale',
      lock: true,
      points: [{ value: 0 }],
      extendData: (now: Scale) => setScale((old) => (JSON.stringify(old) === JSON.stringify(now) ? old : now)),
    })
    if (['second', 'minute'].includes(length[0]))
      chart.createOverlay({ name: 'dates', lock: true, points: [{ value: 0 }] })
    const size = new ResizeObserver(() => chart.resize())
    size.observe(place)
    const themeObserver = new MutationObserver(() => chart.setStyles(styles())) // a canvas does not follow CSS
    themeObserver.observe(document.documentElement, { attributeFilter: ['data-theme', 'data-up'] })
    return () => {
      pen.current = undefined
      themeObserver.disconnect()
      size.disconnect()
      feed.close()
      dispose(place)
    }
  }, [instrument, period, tick])

  useEffect(() => {
    const chart = chartRef.current!
    for (const { id } of chart.getIndicators()) chart.removeIndicator({ id })
    for (const name of indicators) {
      const paneId = ON_PRICES.has(name) ? 'candle_pane' : name
      const title = { VOL: t('dayVolume'), OI: t('openInterest') }[name as string]
      const id = chart.createIndicator(
        { name, paneId, calcParams: parameters[name] ?? [], ...(paneId !== name && { precision: decimals(tick) }) },
        true,
      )!
      const figures = chart.getIndicators({ id })[0]!.figures
      if (title)
        chart.overrideYAxis({
          paneId,
          createTicks: ({ defaultTicks }) => defaultTicks.filter((one) => Number.isInteger(+one.value)),
        })
      if (title) chart.overrideIndicator({ id, name, figures: figures.map((one) => ({ ...one, title: `${title}: ` })) })
      if (paneId === name) chart.setPaneOptions({ id: paneId, height: box.current!.clientHeight / 6 })
    }
  }, [instrument, period, tick, indicators, parameters])

  useEffect(() => {
    const chart = chartRef.current!
    const fills = trades.slice(0, 100)
    const points = fills.map((trade) => ({ timestamp: trade.trade_time_ns / 1e6, value: trade.price }))
    chart.removeOverlay({ name: 'fills' })
    if (fills.length) chart.createOverlay({ name: 'fills', lock: true, points, extendData: fills })
  }, [trades, instrument, period, tick])

  return (
    <div class="chart">
      <div ref={box} class="canvas" role="img" aria-label={`${t('chart')} ${instrument}`} />
      {state === 'drawn' ? (
        lines(scale)
      ) : (
        <p class="cover" role="status">
          {t(state)}
        </p>
      )}
    </div>
  )
}
