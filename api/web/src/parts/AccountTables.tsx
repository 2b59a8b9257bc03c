/** Tables of an account's orders, positions, trades and conditional orders. */
import { useState } from 'preact/hooks'
import type { Conditional, Order, Position, Trade } from '../core/api'
import { isWaiting, kindOf, legsOfOrder, legsOfPosition, protectedLots } from '../core/conditionals'
import { formatTime } from '../core/format'
import { runAction, runTrade, showResult } from '../core/results'
import { go, href } from '../core/route'
import { heldPositions, instruments, lastPrice, orders, workingOrders, priceIn } from '../core/state'
import { offset, switchTicket, volume as ticketVolume } from '../core/ticket'
import {
  cancelAll,
  cancelOrders,
  closeAll,
  closePosition,
  freeLots,
  lockPosition,
  reversePosition,
  sides,
  type HeldSide,
} from '../core/trading'
import { inLanguage, orderSide, t, type Word } from '../core/words'
import { Button } from './Button'
import { bracketTarget, describeLegs } from './BracketDialog'
import { POSITION_SIDE, moneyColumn, priceColumn, profitColumn } from './columns'
import { List, type Column } from './List'
import { NumberInput } from './NumberInput'

export const InstrumentLink = ({ id }: { id: string }) => <a href={href('trade', id)}>{id}</a>
/** Format a time, adding the date unless it is today. */
const shortTime = (time_ns: number) => {
  const at = formatTime(time_ns, 'moment')
  return at.startsWith(formatTime(Date.now() * 1e6, 'day')) ? at.slice(11) : at.slice(5)
}
const directionTone = (row: { direction: string }) => (row.direction === 'BUY' ? 'up' : 'down')
const direction = (row: { direction: string; offset: string }) => orderSide(row)

const cancelReason = ({ cancel_reason }: Order) =>
  cancel_reason && cancel_reason !== 'by_client' ? t(cancel_reason as Word) : ''

export const ORDERS: Column<Order>[] = [
  {
    title: 'time',
    of: (o) => formatTime(o.insert_time_ns, 'moment'),
    show: (o) => shortTime(o.insert_time_ns),
    rank: 2,
  },
  { title: 'instrument', of: (o) => o.instrument_id, show: (o) => <InstrumentLink id={o.instrument_id} /> },
  { title: 'side', of: direction, tone: directionTone },
  {
    title: 'price',
    of: (o) => o.price,
    show: (o) => (o.price === null ? t('marketOrder') : priceIn(o.instrument_id, o.price)),
  },
  { title: 'volume', of: (o) => o.volume },
  { title: 'filledLots', of: (o) => o.filled_volume },
  priceColumn('average', (o) => o.average_price, 3),
  {
    title: 'status',
    of: (o) => t(o.status as Word),
    exported: (o) => t(o.status as Word) + (cancelReason(o) && ` (${cancelReason(o)})`),
    show: (o) => (
      <>
        {t(o.status as Word)}
        {cancelReason(o) && <small> {cancelReason(o)}</small>}
      </>
    ),
  },
  { title: 'orderId', of: (o) => o.order_id, rank: 3, tone: () => 'dim' },
]

export function Orders({
  rows,
  small = true,
  name = 'orders',
  ...rest
}: {
  rows: Order[] | undefined
  small?: boolean
  name?: string
  more?: (() => void) | undefined
  total?: number
  error?: string
}) {
  const end = (order: Order) =>
    order.qifi_status === 'ALIVE' && (
      <span class="part">
        {order.offset === 'OPEN' && (
          <BracketButton
            legs={legsOfOrder(order)}
            open={() => {
              bracketTarget.value = { order }
            }}
          />
        )}
        <Button label="cancel" onClick={() => runAction(() => cancelOrders([order]))} />
      </span>
    )
  return <List name={name} rows={rows} columns={ORDERS} id={(o) => o.order_id} actions={end} small={small} {...rest} />
}

export const CancelAll = () => (
  <button
    type="button"
    class="quiet once"
    disabled={!workingOrders.value.length}
    onClick={() => runAction(() => cancelAll())}
  >
    {t('cancelAll')}
  </button>
)

function confirmCloseAll(): boolean {
  const held = heldPositions.value
  return confirm(t('confirmCloseAll', held[0]!.account_id, held.map((one) => one.instrument_id).join(', ')))
}

export const CloseAll = () => (
  <button
    type="button"
    class="quiet once"
    disabled={!heldPositions.value.length}
    onClick={() => confirmCloseAll() && runTrade(closeAll)}
  >
    {t('closeAll')}
  </button>
)

/** Shows the stop loss and take profit prices, and opens their dialog. `held` is the position that they should cover. */
function BracketButton({ legs, open, held = 0 }: { legs: Conditional[]; open: () => void; held?: number }) {
  const covered = protectedLots(legs)
  return (
    <button
      type="button"
      class={legs.some(isWaiting) ? 'quiet legs wrong' : 'quiet legs'}
      title={t('bracket')}
      onClick={open}
    >
      {legs.length ? `${describeLegs(legs)}${covered < held ? ` (${covered}/${held})` : ''}` : t('bracketShort')}
      {legs.some(isWaiting) && ` ${t('triggeredWaiting')}`}
    </button>
  )
}

/** Describe a trade's side, and why it was made if its owner did not order it. */
function tradeSide(trade: Trade): string {
  const source = trade.source ?? orders.value.get(trade.order_id)?.source
  const notes = [
    source === 'liquidation' && t('forcedClose'),
    source === 'expiry' && t('expired'),
    trade.busted && t('busted'),
  ].filter(Boolean)
  return notes.length ? `${direction(trade)} (${notes.join(', ')})` : direction(trade)
}

/** A bust refunds a trade's fee and takes back its profit, so the totals count neither. */
const unlessBusted = (amount: (trade: Trade) => number | null) => (trade: Trade) =>
  trade.busted ? null : amount(trade)

/** The columns of trades from the history. A profit counts from the opening price, also for lots held overnight. */
export const TRADES: Column<Trade>[] = [
  { title: 'time', of: (o) => formatTime(o.trade_time_ns, 'moment'), show: (o) => shortTime(o.trade_time_ns) },
  { title: 'instrument', of: (o) => o.instrument_id, show: (o) => <InstrumentLink id={o.instrument_id} /> },
  {
    title: 'side',
    of: tradeSide,
    tone: (o) => (o.busted ? 'dim' : directionTone(o)),
  },
  priceColumn('price', (o) => o.price),
  { title: 'volume', of: (o) => o.volume },
  moneyColumn(
    'fee',
    unlessBusted((o) => o.commission),
    2,
  ),
  profitColumn(
    'closeProfitByTrade',
    unlessBusted((o) => o.close_profit_by_trade ?? o.close_profit),
    2,
  ),
  { title: 'orderId', of: (o) => o.order_id, rank: 3, tone: () => 'dim' },
]

/** The columns of recent trades, which know only their profit since the last settlement. */
export const RECENT_TRADES = TRADES.map((one) =>
  one.title === 'closeProfitByTrade'
    ? profitColumn(
        'profitToday',
        unlessBusted((o) => o.close_profit),
        2,
      )
    : one,
)

export function unrealized({ position, side: one, volume }: HeldSide): number {
  const terms = instruments.value.get(position.instrument_id)
  if (!terms) return position[`float_profit_${one}`]
  const worth = lastPrice(position.instrument_id) * terms.volume_multiple * volume
  return one === 'long' ? worth - position.open_cost_long : position.open_cost_short - worth
}

const POSITIONS: Column<HeldSide>[] = [
  {
    title: 'instrument',
    of: (o) => o.position.instrument_id,
    show: (o) => <InstrumentLink id={o.position.instrument_id} />,
  },
  POSITION_SIDE,
  { title: 'volume', of: (o) => o.volume },
  { title: 'today', of: (o) => o.position[`volume_${o.side}_today`], rank: 2 },
  {
    title: 'entryPrice',
    of: (o) => o.position[`open_price_${o.side}`],
    show: (o) => priceIn(o.position.instrument_id, o.position[`open_price_${o.side}`]),
  },
  {
    title: 'last',
    of: (o) => lastPrice(o.position.instrument_id),
    show: (o) => priceIn(o.position.instrument_id, lastPrice(o.position.instrument_id)),
    rank: 2,
  },
  profitColumn('floatProfit', unrealized),
  moneyColumn('margin', (o) => o.position[`margin_${o.side}`], 3),
]

function PositionActions({ one }: { one: HeldSide }) {
  const { position, side, volume } = one
  const [lots, setLots] = useState<number | undefined>(volume)
  const withLots = (act: (lots: number) => unknown) => () => {
    if (lots && Number.isInteger(lots) && lots >= 1 && lots <= volume) act(lots)
    else showResult(`${t('volume')}: 1–${volume}`, true)
  }
  return (
    <span class="part">
      <BracketButton
        legs={legsOfPosition(position.instrument_id, side)}
        held={volume}
        open={() => {
          bracketTarget.value = one
        }}
      />
      <NumberInput value={lots} set={setLots} aria-label={`${t('volume')} ${position.instrument_id}`} />
      <Button label="close" onClick={withLots((lots) => runTrade(() => closePosition(position, side, lots)))} />
      <Button
        label="reverse"
        onClick={withLots(
          (lots) =>
            confirm(t(side === 'long' ? 'confirmReverseLong' : 'confirmReverseShort', lots, position.instrument_id)) &&
            runTrade(() => reversePosition(position, side, lots)),
        )}
      />
      <Button
        label="lock"
        onClick={withLots(
          (lots) =>
            confirm(t('confirmLock', lots, position.instrument_id)) &&
            runTrade(() => lockPosition(position, side, lots)),
        )}
      />
    </span>
  )
}

/** Position table. Clicking a row opens its instrument with its lots in the ticket. Close, Reverse and Lock trade at market. */
export function Positions({ rows, small = true }: { rows: Position[]; small?: boolean }) {
  const fill = (one: HeldSide) => {
    go('trade', one.position.instrument_id)
    switchTicket(one.position.instrument_id)
    ticketVolume.value = freeLots(one.position, one.side) || one.volume
    offset.value = 'AUTO'
  }
  return (
    <List
      name="positions"
      rows={sides(rows)}
      columns={POSITIONS}
      id={(o) => `${o.position.account_id}${o.position.instrument_id}${o.side}`}
      small={small}
      open={fill}
      actions={(one) => <PositionActions key={one.volume} one={one} />}
    />
  )
}

const conditionalStatus = (one: Conditional) => t(isWaiting(one) ? 'triggeredWaiting' : (one.status as Word))

const conditionalLots = (one: Conditional) =>
  one.close_all ? t('all') : one.status === 'PENDING' ? (one.volume_left ?? one.volume) || t('afterFill') : one.volume
const condition = (one: Conditional) =>
  `${one.trigger_condition === 'GE' ? '≥' : '≤'} ${priceIn(one.instrument_id, one.trigger_price)}`

export const CONDITIONALS: Column<Conditional>[] = [
  { title: 'time', of: (o) => formatTime(o.created_at_ns, 'moment'), rank: 3 },
  { title: 'instrument', of: (o) => o.instrument_id, show: (o) => <InstrumentLink id={o.instrument_id} /> },
  { title: 'side', of: direction, tone: directionTone },
  { title: 'kind', of: kindOf, rank: 2 },
  { title: 'volume', of: (o) => o.volume, show: conditionalLots, exported: (o) => String(conditionalLots(o)) },
  { title: 'trigger', of: (o) => o.trigger_price, show: condition, exported: condition },
  {
    title: 'price',
    rank: 2,
    of: (o) => o.limit_price,
    show: (o) => (o.limit_price === null ? t('marketOrder') : priceIn(o.instrument_id, o.limit_price)),
  },
  {
    title: 'status',
    of: conditionalStatus,
    tone: (o) => (isWaiting(o) || o.status === 'FAILED' ? 'wrong' : ''),
    show: (o) => (
      <>
        {conditionalStatus(o)}
        {o.error_detail && <small> · {inLanguage([o.error_detail_zh ?? o.error_detail, o.error_detail])}</small>}
      </>
    ),
  },
]
