/** Order requests. New orders carry an idempotency key, so a retry never duplicates them. */
import type { Conditional, Order, OrderResult, Position } from './api'
import { withKey } from './idempotency'
import { ApiError, UnknownOutcome, call, newId } from './session'
import { account, heldPositions, instruments, orders, priceIn, tick, workingOrders } from './state'
import { orderSide, t, type Word } from './words'

export type Direction = 'BUY' | 'SELL'
export type Offset = 'OPEN' | 'CLOSE' | 'CLOSETODAY'
export type Side = 'long' | 'short'
export interface Terms {
  instrument_id: string
  direction: Direction
  offset: Offset
  volume: number
  price?: number
  price_type?: 'LIMIT' | 'MARKET'
  time_condition?: 'GFD' | 'IOC' | 'GTC'
  volume_condition?: 'ANY' | 'ALL'
  stop_loss?: number
  take_profit?: number
}

type Progress = Pick<Order, 'status' | 'filled_volume' | 'average_price' | 'cancel_reason'>

/** Describe an order's status and fills, and why the exchange cancelled it if it did. */
export function orderStatus({ instrument_id, volume }: Pick<Order, 'instrument_id' | 'volume'>, now: Progress): string {
  const reason = now.cancel_reason && now.cancel_reason !== 'by_client' ? ` (${t(now.cancel_reason as Word)})` : ''
  const average = now.average_price ? ` @ ${priceIn(instrument_id, now.average_price)}` : ''
  return `${t(now.status as Word)} ${now.filled_volume}/${volume}${average}${reason}`
}

export const describeOrder = (order: Terms | Order, now: Progress): string =>
  `${orderSide(order)} ${order.instrument_id}: ${orderStatus(order, now)}`

const listedOrder = (key: string) => [...orders.value.values()].find((order) => order.client_order_id === key)

/** Place an order. If its response is lost, the WebSocket's report of the order counts as the response. */
export async function submit(terms: Terms, account_id = account.value?.account_id): Promise<OrderResult | Order> {
  const hasBracket = terms.stop_loss !== undefined || terms.take_profit !== undefined
  const path = hasBracket ? '/api/order/bracket' : '/api/order/submit'
  const body = { account_id, ...terms }
  const send = (client_order_id: string) =>
    call<OrderResult | Order>('POST', path, { ...body, client_order_id }).catch((error: unknown) => {
      const reported = listedOrder(client_order_id)
      if (reported && error instanceof UnknownOutcome) return reported
      throw error
    })
  const topic = [account_id, terms.instrument_id, terms.direction]
  return withKey(path, body, send, { topic, isListed: (key) => Boolean(listedOrder(key)) })
}

/** Send a change with an idempotency key, so that it survives a failover. A full quota of keys must not block it. */
async function callChange<T>(method: string, path: string, body: object): Promise<T> {
  try {
    return await call<T>(method, path, { ...body, request_id: newId() })
  } catch (error) {
    if (error instanceof ApiError && ['REQUEST_MEMORY_FULL', 'RULES_NOT_RAISED'].includes(error.body.name))
      return call<T>(method, path, body)
    throw error
  }
}

const cancel = (order: Order): Promise<OrderResult> =>
  callChange('POST', '/api/order/cancel', { account_id: order.account_id, order_id: order.order_id })

const modify = (order: Order, change: { price?: number; volume?: number }): Promise<OrderResult> =>
  callChange('PUT', `/api/order/modify/${order.order_id}`, { account_id: order.account_id, ...change })

/** Cancel the selected account's working orders, and describe the result. */
export async function cancelAll(instrument_id?: string, account_id = account.value?.account_id): Promise<string> {
  const { count } = await callChange<{ count: number }>('POST', '/api/order/cancel-all', {
    account_id,
    instrument_id,
  })
  return t('cancelledCount', count)
}

/** Cancel orders and describe the result. Stops at the first failure, and throws an Error that says how many were cancelled. */
export async function cancelOrders(orders: Order[]): Promise<string> {
  let text = ''
  for (const [done, order] of orders.entries()) {
    try {
      const result = await cancel(order)
      text = done ? t('cancelledCount', done + 1) : describeOrder(order, result)
    } catch (error) {
      throw done ? new Error(`${t('cancelledCount', done)} (${(error as Error).message})`) : error
    }
  }
  return text
}

/** Move orders to a new price and describe the result. Stops at the first failure, and throws an Error that says how many moved. */
export async function moveOrders(orders: Order[], price: number): Promise<string> {
  const shown = priceIn(orders[0]!.instrument_id, price)
  for (const [moved, order] of orders.entries()) {
    try {
      const result = await modify(order, { price })
      if (result.cancel_reason) throw new Error(describeOrder(order, result))
    } catch (error) {
      throw moved ? new Error(`${t('moveResult', moved, orders.length, shown)} (${(error as Error).message})`) : error
    }
  }
  return t('moveResult', orders.length, orders.length, shown)
}

const BY_DAY = new Set(['SHFE', 'INE']) // exchanges that close today's and earlier lots with different offsets

/** Return the lots of a position that no working order is closing. */
export const freeLots = (position: Position, side: Side): number =>
  position[`volume_${side}`] - position[`volume_${side}_frozen`]

/** Split a close of `volume` lots by the offsets that the exchange needs, today's lots first. */
export function closingParts(position: Position, side: Side, volume: number): { offset: Offset; volume: number }[] {
  const today = BY_DAY.has(position.exchange_id)
    ? Math.min(volume, position[`volume_${side}_today`] - position[`volume_${side}_frozen_today`])
    : 0
  return [
    { offset: 'CLOSETODAY' as const, volume: today },
    { offset: 'CLOSE' as const, volume: volume - today },
  ].filter((part) => part.volume > 0)
}

/**
 * Trade at market, in as many orders as the instrument's size limit needs. Stops when one does not fill, and returns why.
 * If an order got no response, `lots` is a range such as "0–5".
 */
async function tradeAtMarket(
  { account_id, instrument_id }: Position,
  direction: Direction,
  parts: { offset: Offset; volume: number }[],
): Promise<{ lots: number | string; reason?: string }> {
  const terms = instruments.value.get(instrument_id)
  const most = terms?.market_volume_max || terms?.volume_max || Infinity
  let lots = 0
  let sent = 0 // by the latest order
  try {
    for (const { offset, volume } of parts) {
      for (let left = volume; left > 0; left -= most) {
        sent = Math.min(left, most)
        const order = { instrument_id, direction, offset, volume: sent, price_type: 'MARKET' as const }
        const result = await submit(order, account_id)
        lots += result.filled_volume
        if (result.volume_left) return { lots, reason: t((result.cancel_reason ?? result.status) as Word) }
      }
    }
    return { lots }
  } catch (error) {
    return { lots: error instanceof UnknownOutcome ? `${lots}–${lots + sent}` : lots, reason: (error as Error).message }
  }
}

/** Cancel working closing orders, newest first, until `volume` lots are free. Return the position as it is then. */
async function freeUp(position: Position, side: Side, volume: number): Promise<Position> {
  const { instrument_id, account_id } = position
  let missing = volume - freeLots(position, side)
  if (missing <= 0) return position
  const quotes = tick(instrument_id).value
  if (quotes && !(side === 'long' ? quotes.bid_price : quotes.ask_price))
    throw new Error(`${t('closeResult', instrument_id, 0, volume)} (${t('no_opposite')})`) // keep their place in the queue
  for (const order of workingOrders.value) {
    if (
      missing <= 0 ||
      order.instrument_id !== instrument_id ||
      order.offset === 'OPEN' ||
      (order.direction === 'SELL') !== (side === 'long')
    )
      continue
    missing -= (await cancel(order)).volume_left
  }
  const { positions } = await call<{ positions: Position[] }>('GET', `/api/position/account/${account_id}`)
  return positions.find((one) => one.instrument_id === instrument_id) ?? position
}

/** Close lots at market and describe the result. Throws an Error with that description unless all of them were closed. */
export async function closePosition(position: Position, side: Side, volume: number): Promise<string> {
  const parts = closingParts(await freeUp(position, side, volume), side, volume)
  const { lots, reason } = await tradeAtMarket(position, side === 'long' ? 'SELL' : 'BUY', parts)
  const summary = t('closeResult', position.instrument_id, lots, volume)
  if (reason) throw new Error(`${summary} (${reason})`)
  return summary
}

/** Close lots at market, then open as many the other way. Nothing is opened unless all were closed. */
export async function reversePosition(position: Position, side: Side, volume: number): Promise<string> {
  const closed = await closePosition(position, side, volume)
  const { lots, reason } = await tradeAtMarket(position, side === 'long' ? 'SELL' : 'BUY', [{ offset: 'OPEN', volume }])
  const summary = t(side === 'long' ? 'reversedToShort' : 'reversedToLong', closed, lots, volume)
  if (reason) throw new Error(`${summary} (${reason})`)
  return summary
}

/** Open lots on the other side of a position at market (锁仓), which fixes their profit without closing them. */
export async function lockPosition(position: Position, side: Side, volume: number): Promise<string> {
  const { lots, reason } = await tradeAtMarket(position, side === 'long' ? 'SELL' : 'BUY', [{ offset: 'OPEN', volume }])
  const summary = t('lockResult', position.instrument_id, lots, volume)
  if (reason) throw new Error(`${summary} (${reason})`)
  return summary
}

const PAGE_SIZE = 200

/** Cancel those of an account's pending conditional orders that `unwanted` selects. Describe the result, if there were any. */
async function cancelConditionals(
  account_id: string,
  unwanted: (one: Conditional) => boolean,
  result: Word,
): Promise<string> {
  const pending: Conditional[] = []
  for (let page = 1; pending.length === (page - 1) * PAGE_SIZE; page++) {
    const query = `account_id=${account_id}&status=PENDING&page=${page}&page_size=${PAGE_SIZE}`
    pending.push(...(await call<{ orders: Conditional[] }>('GET', `/api/order/conditional/list?${query}`)).orders)
  }
  const chosen = pending.filter(unwanted)
  const failures: string[] = []
  for (const one of chosen)
    await call('DELETE', `/api/order/conditional/${one.conditional_order_id}`).catch((error: Error) =>
      failures.push(error.message),
    )
  const summary = t(result, chosen.length - failures.length)
  if (failures.length) throw new Error(`${summary} (${failures.join('; ')})`)
  return chosen.length ? summary : ''
}

/**
 * Make the selected account flat, and cancel every order that could change that. One failure does not stop the rest, and
 * a position that could not be closed keeps its stops.
 */
export async function closeAll(): Promise<string> {
  const lines: string[] = []
  let failed = false
  const attempt = (work: Promise<string>) =>
    work.then(
      (text) => text && lines.push(text),
      (error: Error) => {
        failed = true
        lines.push(error.message)
      },
    )
  const account_id = heldPositions.value[0]!.account_id
  const held = async () =>
    (await call<{ positions: Position[] }>('GET', `/api/position/account/${account_id}`)).positions
  await attempt(cancelConditionals(account_id, (one) => one.offset === 'OPEN', 'openingCancelled')) // first, or the closes could trigger them
  await attempt(cancelAll(undefined, account_id))
  for (const position of await held()) {
    for (const side of ['long', 'short'] as const)
      if (position[`volume_${side}`]) await attempt(closePosition(position, side, position[`volume_${side}`]))
  }
  const cancelLeftOver = (left: Position[]) => {
    const protects = ({ instrument_id, direction }: Conditional) =>
      left.some(
        (one) => one.instrument_id === instrument_id && one[direction === 'SELL' ? 'volume_long' : 'volume_short'],
      )
    return cancelConditionals(account_id, (one) => one.offset !== 'OPEN' && !protects(one), 'closingCancelled')
  }
  await attempt(held().then(cancelLeftOver))
  if (failed) throw new Error(lines.join('\n'))
  return lines.join('\n')
}

/** Round a price to the tick size, without float noise such as 0.30000000000000004. */
export function roundToTick(price: number, tick: number): number {
  return Number((Math.round(price / tick) * tick).toFixed(8))
}
