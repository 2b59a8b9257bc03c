/** The selected account's pending conditional orders, including stop losses and take profits, and requests that change them. */
import { effect, signal } from '@preact/signals'
import type { Conditional, Instrument, Order, Position } from './api'
import { price } from './format'
import { fetchInstrument } from './instruments'
import { callOnce } from './idempotency'
import { call } from './session'
import { connection, listen } from './socket'
import { accountId, heldPositions, orders, priceIn } from './state'
import { roundToTick, type Side } from './trading'
import { confirmTriggers } from './triggers'
import { t } from './words'

const RETRY_MS = 1_000

export const pendingConditionals = signal<Conditional[]>([]) // newest first

let missed: Conditional[] | undefined // changes that arrived while the list was loading

function apply(one: Conditional): void {
  const others = pendingConditionals.peek().filter((other) => other.conditional_order_id !== one.conditional_order_id)
  pendingConditionals.value =
    one.status === 'PENDING'
      ? [one, ...others].sort((a, b) => b.conditional_order_id.localeCompare(a.conditional_order_id))
      : others
}

listen((message) => {
  if (message.type !== 'conditional_order' || message.account_id !== accountId.peek()) return
  missed?.push(message as unknown as Conditional)
  apply(message as unknown as Conditional)
})

effect(() => {
  // the channel does not repeat what a lost connection missed, so load the list after every reconnect
  const id = accountId.value
  pendingConditionals.value = pendingConditionals.peek().filter((one) => one.account_id === id)
  if (!id || connection.value !== 'live') return
  let current = true
  const load = () => {
    const changes: Conditional[] = (missed = [])
    call<{ orders: Conditional[] }>(
      'GET',
      `/api/order/conditional/list?account_id=${id}&status=PENDING&page_size=200`,
    ).then(
      ({ orders }) => {
        if (!current) return
        missed = undefined
        pendingConditionals.value = orders
        changes.forEach(apply)
      },
      () => setTimeout(() => current && load(), RETRY_MS),
    )
  }
  queueMicrotask(load)
  return () => {
    current = false
  }
})

/** Return the pending bracket legs that protect one side of a position. */
export const legsOfPosition = (instrument: string, side: Side): Conditional[] =>
  pendingConditionals.value.filter(
    (one) =>
      one.bracket_id &&
      one.volume > 0 &&
      one.instrument_id === instrument &&
      (one.direction === 'SELL') === (side === 'long'),
  )

export const legsOfOrder = (order: Order): Conditional[] =>
  pendingConditionals.value.filter((one) => one.entry_order_id === order.order_id)

/** Return the lots that legs protect. The two legs of a bracket protect the same ones. */
export const protectedLots = (legs: Conditional[]): number =>
  [...new Map(legs.map((one) => [one.bracket_id, one.volume])).values()].reduce((sum, lots) => sum + lots, 0)

export interface BracketPrices {
  stop_loss?: number
  take_profit?: number
}

/** Replace the bracket of an order, or those of a position whose orders have ended. Return the new legs. */
export async function attachBracket(
  account_id: string,
  subject: object,
  prices: BracketPrices,
): Promise<Conditional[]> {
  const body = { account_id, ...subject, ...prices, replace: true }
  return (await callOnce<{ legs: Conditional[] }>('/api/order/bracket/attach', body)).legs
}

/**
 * Replace every leg that protects a position, and return the new legs. A partly filled order keeps a bracket of its own,
 * at the new prices, so that its later fills are protected too.
 */
export async function protectPosition(
  { account_id, instrument_id }: Position,
  side: Side,
  volume: number,
  prices: BracketPrices,
): Promise<Conditional[]> {
  const old = legsOfPosition(instrument_id, side)
  const ofOrders = old.filter((one) => orders.value.get(one.entry_order_id ?? '')?.qifi_status === 'ALIVE')
  const least = Math.min(
    protectedLots(ofOrders),
    heldPositions.value.find((one) => one.instrument_id === instrument_id)?.[`volume_${side}`] ?? 0,
  )
  if (volume < least) throw new Error(t('lotsOfOrders', least))
  const saved: Conditional[] = []
  for (const order_id of new Set(ofOrders.map((one) => one.entry_order_id)))
    saved.push(...(await attachBracket(account_id, { order_id }, prices)))
  const rest = volume - protectedLots(saved)
  if (rest > 0)
    saved.push(...(await attachBracket(account_id, { instrument_id, side: side.toUpperCase(), volume: rest }, prices)))
  else for (const leg of old) if (!ofOrders.includes(leg)) await cancelConditional(leg)
  return saved
}

/** Return true for a stop that has triggered, but could not close its lots yet. */
export const isWaiting = (one: Conditional): boolean => one.status === 'PENDING' && Boolean(one.error_detail)

/** Name a conditional order's kind. */
export const kindOf = (one: Conditional): string =>
  t(one.bracket_id ? (one.condition_type as 'STOP_LOSS' | 'TAKE_PROFIT') : 'conditionalOrder')

export async function cancelConditional(one: Conditional): Promise<string> {
  await call('DELETE', `/api/order/conditional/${one.conditional_order_id}`)
  return `${kindOf(one)} ${one.instrument_id} ${priceIn(one.instrument_id, one.trigger_price)}: ${t('CANCELLED')}`
}

/** Throw an Error if the instrument's last price has reached a trigger price already. */
export function checkNotReached({ last_price, price_tick }: Instrument, condition: string, trigger: number): void {
  if (last_price && (condition === 'LE' ? last_price <= trigger : last_price >= trigger))
    throw new Error(t('wouldTrigger', price(last_price, price_tick)))
}

/** Move a trigger price and describe the result. A limit price keeps its distance from the trigger. */
export async function moveTrigger(one: Conditional, trigger_price: number): Promise<string> {
  const instrument = await fetchInstrument(one.instrument_id)
  if (!one.bracket_id) checkNotReached(instrument, one.trigger_condition, trigger_price) // the exchange checks a bracket
  confirmTriggers(instrument, [trigger_price])
  const tick = instrument.price_tick
  const limit_price =
    one.limit_price === null ? undefined : roundToTick(one.limit_price + trigger_price - one.trigger_price!, tick)
  const moved = await call<Conditional>('PUT', `/api/order/conditional/${one.conditional_order_id}`, {
    trigger_price,
    limit_price,
  })
  return `${t('triggerMoved', kindOf(moved), priceIn(one.instrument_id, moved.trigger_price))}${moved.limit_price === null ? '' : ` (${t('limit')} ${priceIn(one.instrument_id, moved.limit_price)})`}`
}
