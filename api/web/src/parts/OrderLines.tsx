/** Lines on the chart for working orders, conditional orders and positions. A label can be dragged, or moved with the arrow keys. */
import { useRef, useState } from 'preact/hooks'
import type { Instrument, Order } from '../core/api'
import { cancelConditional, isWaiting, kindOf, moveTrigger, pendingConditionals } from '../core/conditionals'
import { exactPrice, money, signed } from '../core/format'
import { runAction } from '../core/results'
import { hasPermission, heldPositions, lastPrice, workingOrders } from '../core/state'
import { cancelOrders, moveOrders, roundToTick, sides } from '../core/trading'
import { orderSide, t } from '../core/words'
import { bracketTarget } from './BracketDialog'

/** The price pane: its size in pixels, and the prices at its top and bottom edges. */
export interface Scale {
  top: number
  bottom: number
  width: number
  height: number
}

const LABEL_PX = 22
const LEGEND_PX = 20 // labels stay below the chart's legend
const DRAG_PX = 4 // a shorter movement is a click

interface Line {
  id: string
  price: number
  tone: string
  title: string
  profit?: (price: number) => string
  move: (price: number) => Promise<string | void>
  cancel?: () => Promise<string>
}

function linesOf({ instrument_id, volume_multiple }: Instrument): Line[] {
  const mine = <T extends { instrument_id: string }>(all: T[]) =>
    all.filter((one) => one.instrument_id === instrument_id)
  const held = sides(mine(heldPositions.value))
  const profit = (side: string, lots: number, price: number) => {
    const entry = held.find((one) => one.side === side)?.position[
      side === 'long' ? 'open_price_long' : 'open_price_short'
    ]
    const amount = (price - entry!) * lots * volume_multiple * (side === 'long' ? 1 : -1)
    return entry && lots ? ` (${signed(money(amount), amount)})` : ''
  }
  const levels = new Map<string, Order[]>() // one line per side and price, or many orders would hide the chart
  for (const order of mine(workingOrders.value).sort((a, b) => a.order_id.localeCompare(b.order_id))) {
    if (order.price !== null)
      levels.set(`${order.direction} ${order.price}`, [
        ...(levels.get(`${order.direction} ${order.price}`) ?? []),
        order,
      ])
  }
  return [
    ...held.map((one): Line => ({
      id: one.side,
      price: one.position[`open_price_${one.side}`]!,
      tone: 'held',
      title: `${t(one.side)} ${one.volume} @`,
      profit: () => profit(one.side, one.volume, lastPrice(instrument_id)),
      move: async (price) => {
        bracketTarget.value = {
          ...one,
          [price < lastPrice(instrument_id) === (one.side === 'long') ? 'stop_loss' : 'take_profit']: price,
        }
      },
    })),
    ...[...levels.values()].map((orders): Line => ({
      id: orders[0]!.order_id,
      price: orders[0]!.price!,
      tone: orders[0]!.direction,
      title: `${t(orders[0]!.direction === 'BUY' ? 'buy' : 'sell')} ${orders.reduce((sum, one) => sum + one.volume_left, 0)} @`,
      move: (price) => moveOrders(orders, price),
      cancel: () => cancelOrders(orders),
    })),
    ...mine(pendingConditionals.value).map((one): Line => ({
      id: one.conditional_order_id,
      price: one.trigger_price!,
      tone: isWaiting(one) ? 'trigger waiting' : one.volume ? 'trigger' : 'trigger dormant',
      title: one.bracket_id
        ? `${kindOf(one)} ${one.volume || t('afterFill')} @`
        : `${orderSide(one)} ${one.volume_left ?? one.volume} ${one.trigger_condition === 'GE' ? '≥' : '≤'}`,
      profit: (price) =>
        isWaiting(one)
          ? ` (${t('triggeredWaiting')})`
          : profit(
              one.direction === 'SELL' ? 'long' : 'short',
              one.offset === 'OPEN' ? 0 : (one.volume_left ?? one.volume),
              price,
            ),
      move: (price) => moveTrigger(one, price),
      cancel: () => cancelConditional(one),
    })),
  ]
}

export function OrderLines({ instrument, scale }: { instrument: Instrument; scale: Scale | undefined }) {
  if (!scale) return null
  const { top, bottom, width, height } = scale
  const last = lastPrice(instrument.instrument_id)
  const lines = linesOf(instrument)
    .sort((a, b) => Math.abs(a.price - last) - Math.abs(b.price - last))
    .slice(0, (height - LEGEND_PX) / LABEL_PX) // as many labels as fit
  const rows = lines
    .toSorted((a, b) => b.price - a.price)
    .map((line) => ({ line, y: ((top - line.price) / (top - bottom)) * height }))
  rows.forEach((row, i) => {
    row.y = Math.max(row.y, i ? rows[i - 1]!.y + LABEL_PX : LEGEND_PX + LABEL_PX / 2)
  }) // push overlapping labels apart
  rows.reverse().forEach((row, i) => {
    row.y = Math.min(row.y, i ? rows[i - 1]!.y - LABEL_PX : height - LABEL_PX / 2)
  })
  rows.sort((a, b) => a.line.id.localeCompare(b.line.id)) // moving an element in the page would end its drag
  return (
    <div class="lines" style={{ width: `${width}px`, height: `${height}px` }}>
      {rows.map(({ line, y }) => (
        <Label key={line.id} line={line} y={y} scale={scale} tick={instrument.price_tick} />
      ))}
    </div>
  )
}

function Label({
  line,
  y,
  scale: { top, bottom, height },
  tick,
}: {
  line: Line
  y: number
  scale: Scale
  tick: number
}) {
  const [target, show] = useState<number>() // the price that the label shows while it is being moved
  const [tapped, tap] = useState(false) // a finger must tap a label before it can drag it, or scrolling would move orders
  const moving = useRef<{ price?: number; from?: number }>({})
  const price = target ?? line.price
  const at = ((top - price) / (top - bottom)) * height
  const inside = at >= 0 && at <= height
  const aim = (to: number | undefined) => show((moving.current.price = to && roundToTick(to, tick)))
  const abandon = () => {
    moving.current = {}
    show(undefined)
  }
  const drop = async () => {
    const to = moving.current.price
    moving.current = {}
    if (to !== undefined && to !== line.price) await runAction(() => line.move(to))
    show(moving.current.price) // the line is again where the exchange has it
  }
  const drag = (event: PointerEvent) => {
    const { from } = moving.current
    if (from === undefined || (moving.current.price === undefined && Math.abs(event.clientY - from) < DRAG_PX)) return
    aim(line.price - ((event.clientY - from) / height) * (top - bottom)) // the label may be pinned far from its price
  }
  const press = (event: KeyboardEvent) => {
    const ticks = { ArrowUp: 1, ArrowDown: -1 }[event.key]
    if (ticks) aim((moving.current.price ?? line.price) + ticks * tick * (event.shiftKey ? 10 : 1))
    else if (event.key === 'Enter') void drop()
    else if (event.key === 'Escape' && !event.shiftKey) abandon()
    else return
    event.preventDefault()
    event.stopPropagation()
  }
  const text = `${line.title} ${exactPrice(price, tick)}`
  return (
    <div class={line.tone}>
      {inside && <hr style={{ top: `${at}px` }} />}
      <p style={{ top: `${target === undefined ? y : Math.min(Math.max(at, LABEL_PX / 2), height - LABEL_PX / 2)}px` }}>
        <button
          type="button"
          class={tapped ? 'handle tapped' : 'handle'}
          title={t(line.cancel ? 'aboutLine' : 'aboutPositionLine')}
          disabled={!hasPermission('Trade')}
          onPointerDown={(e) => {
            if (e.button || (e.pointerType === 'touch' && !tapped)) return
            e.currentTarget.setPointerCapture(e.pointerId)
            moving.current = { from: e.clientY }
          }}
          onPointerMove={drag}
          onPointerUp={(e) => {
            tap(e.pointerType === 'touch' && !tapped)
            void drop()
            e.currentTarget.blur()
          }}
          onPointerCancel={abandon}
          onKeyDown={press}
          onBlur={() => moving.current.price !== undefined && abandon()}
        >
          {inside ? '' : at < 0 ? '↑ ' : '↓ '}
          {text}
          <span>{line.profit?.(price)}</span>
        </button>
        {line.cancel && (
          <button
            type="button"
            class="remove"
            aria-label={`${t('cancel')} ${text}`}
            onClick={() => runAction(line.cancel!)}
          >
            ×
          </button>
        )}
      </p>
    </div>
  )
}
