/** Small SVG line chart. A few hundred points need no library. */
import { useState } from 'preact/hooks'
import type { EquityCurve } from '../core/api'
import { money } from '../core/format'
import { t } from '../core/words'

interface Point {
  at: string
  value: number
}

const [WIDE, HIGH] = [800, 200]
const STEPS = 4 // of the value axis, roughly

/** Return evenly spaced round values that cover a range, the highest first. */
export function axisValues(low: number, high: number, leastStep: number): number[] {
  const rough = Math.max((high - low) / STEPS, leastStep)
  const power = 10 ** Math.floor(Math.log10(rough))
  const step = power * ([1, 2, 5].find((factor) => factor * power >= rough) ?? 10)
  const top = Math.ceil(high / step)
  return Array.from({ length: top - Math.floor(low / step) + 1 }, (_, place) => (top - place) * step)
}

/** An account's equity, from its starting capital to its last settlement. */
export function EquityLine({ curve }: { curve: EquityCurve }) {
  const start = { at: t('curveStart'), value: curve.statistics.start_balance }
  const days = curve.points.map((day) => ({ at: day.date, value: day.balance }))
  return <Line label={t('balance')} points={[start, ...days]} show={money} leastStep={1} />
}

export function Line({
  points,
  label,
  show,
  floor,
  ceiling,
  leastStep = 0.1,
}: {
  points: Point[]
  label: string
  show: (value: number) => string
  floor?: number
  ceiling?: number // the axis reaches at least this value, so that a line of zeros lies at the bottom
  leastStep?: number // between two values of the axis; `show` must tell them apart
}) {
  const [over, hover] = useState<number>()
  if (points.length < 2) return null
  const values = points.map((one) => one.value)
  const [low, high] = [Math.min(...values, floor ?? Infinity), Math.max(...values, floor ?? -Infinity)]
  const x = (i: number) => (i * WIDE) / (points.length - 1)
  const axis = axisValues(low, Math.max(high, ceiling ?? high), leastStep)
  const top = axis[0]!
  const span = top - axis.at(-1)!
  const y = (value: number) => (span ? ((top - value) / span) * HIGH : HIGH / 2)
  const grid = axis.map((value) => `M0 ${y(value)}H${WIDE}`).join('')
  const middle = Math.floor((points.length - 1) / 2)
  const path = points.map((one, i) => `${i ? 'L' : 'M'}${x(i).toFixed(1)} ${y(one.value).toFixed(1)}`).join('')
  const shown = points[over ?? points.length - 1]!
  const move = (event: PointerEvent) => {
    const { left, width } = (event.currentTarget as Element).getBoundingClientRect()
    hover(Math.min(points.length - 1, Math.max(0, Math.round(((event.clientX - left) / width) * (points.length - 1)))))
  }
  return (
    <figure class="curve">
      <figcaption>
        {label}: <b>{show(shown.value)}</b> <small>{shown.at}</small>
      </figcaption>
      <p class="values">
        {axis.map((value) => (
          <span key={value}>{show(value)}</span>
        ))}
      </p>
      <svg
        viewBox={`0 0 ${WIDE} ${HIGH}`}
        preserveAspectRatio="none"
        role="img"
        aria-label={`${label}: ${show(low)} – ${show(high)}`}
        onPointerMove={move}
        onPointerLeave={() => hover(undefined)}
      >
        <path class="rule" d={grid} />
        <path class="area" d={`${path}V${y(floor ?? values[0]!)}H0Z`} />
        <path class="line" d={path} />
        {over !== undefined && <path class="cross" d={`M${x(over)} 0V${HIGH}`} />}
      </svg>
      <p class="axis">
        <span>{points[0]!.at}</span>
        {points.length > 2 && (
          <span class="middle" style={{ left: `${(100 * x(middle)) / WIDE}%` }}>
            {points[middle]!.at}
          </span>
        )}
        <span>{points.at(-1)!.at}</span>
      </p>
    </figure>
  )
}
