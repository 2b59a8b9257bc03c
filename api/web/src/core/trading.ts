/** Order requests. New orders carry an idempotency key, so a retry never duplicates them. */
import type { Conditional, DryRun, Order, OrderResult, Position } from './api'
import { withKey } from './idempotency'
import { ApiError, UnknownOutcome, call, newId } from './session'
import { connection } from './socket'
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

/** Return the user's order that has this idempotency key, if the page knows it. */
export const listedOrder = (key: string) => [...orders.value.values()].find((order) => order.client_order_id === key)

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

/** Check an order without placing it. Throws ApiError if the exchange would reject it. */
export function dryRun(account_id: string, { stop_loss: _, take_profit: __, ...order }: Terms): Promise<DryRun> {
  return call<DryRun>('POST', '/api/order/submit?dry_run=true', { account_id, ...order })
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

function marketOrderMax(instrument_id: string): number {
  const terms = instruments.value.get(instrument_id)
  return terms?.market_volume_max || terms?.volume_max || Infinity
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
  const most = marketOrderMax(instrument_id)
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

const ENDED_BY_CANCELLING = ['INSUFFICIENT_POSITION', 'TOO_MANY_ORDERS', 'SELF_TRADE'] // rejections that own orders cause

const closingDirection = (side: Side): Direction => (side === 'long' ? 'SELL' : 'BUY')

const closes = (order: Order, { instrument_id }: Position, side: Side): boolean =>
  order.instrument_id === instrument_id && order.offset !== 'OPEN' && order.direction === closingDirection(side)

/** Return why no lots could be closed now, even if the working orders were cancelled, or else an empty string. */
async function obstacleToClosing({ account_id, instrument_id }: Position, side: Side, lots: number): Promise<string> {
  const direction = closingDirection(side)
  const volume = Math.min(lots, marketOrderMax(instrument_id))
  try {
    await dryRun(account_id, { instrument_id, direction, offset: 'CLOSE', volume, price_type: 'MARKET' })
  } catch (error) {
    if (!(error instanceof ApiError && ENDED_BY_CANCELLING.includes(error.body.name))) return (error as Error).message
  }
  const quotes = connection.value === 'live' && tick(instrument_id).value
  return quotes && !(side === 'long' ? quotes.bid_price : quotes.ask_price) ? t('no_opposite') : ''
}

/**
 * Cancel working closing orders, newest first, until `volume` lots are free, and add them to `cancelled`. Return the
 * position as it is then. If the close cannot succeed, throw an Error, so that they keep their place in the queue.
 */
async function freeUp(position: Position, side: Side, volume: number, cancelled: Order[]): Promise<Position> {
  const { instrument_id, account_id } = position
  let missing = volume - freeLots(position, side)
  if (missing <= 0) return position
  const reserving = workingOrders.value.filter((order) => closes(order, position, side))
  const obstacle = await obstacleToClosing(position, side, volume)
  if (obstacle) throw new Error(obstacle)
  for (const order of reserving) {
    if (missing <= 0) break
    missing -= (await cancel(order)).volume_left
    cancelled.push(order)
  }
  const { positions } = await call<{ positions: Position[] }>('GET', `/api/position/account/${account_id}`)
  return positions.find((one) => one.instrument_id === instrument_id) ?? position
}

const describeClose = ({ instrument_id }: Position, lots: number | string, volume: number, reason?: string) =>
  t('closeResult', instrument_id, lots, volume) + (reason ? ` (${reason})` : '')

/** Close lots at market and describe the result. Throws an Error with that description unless all of them were closed. */
export async function closePosition(position: Position, side: Side, volume: number): Promise<string> {
  const cancelled: Order[] = []
  const { lots, reason } = await freeUp(position, side, volume, cancelled).then(
    (freed) => tradeAtMarket(position, closingDirection(side), closingParts(freed, side, volume)),
    (error: Error) => ({ lots: 0, reason: error.message }),
  )
  const closed = describeClose(position, lots, volume, reason)
  const summary = cancelled.length ? `${t('cancelledCount', cancelled.length)}\n${closed}` : closed
  if (reason) throw new Error(summary)
  return summary
}

/** Close lots at market, then open as many the other way. Nothing is opened unless all were closed. */
export async function reversePosition(position: Position, side: Side, volume: number): Promise<string> {
  const closed = await closePosition(position, side, volume)
  const { lots, reason } = await tradeAtMarket(position, closingDirection(side), [{ offset: 'OPEN', volume }])
  const summary = t(side === 'long' ? 'reversedToShort' : 'reversedToLong', closed, lots, volume)
  if (reason) throw new Error(`${summary} (${reason})`)
  return summary
}

/** Open lots on the other side of a position at market (锁仓), which fixes their profit without closing them. */
export async function lockPosition(position: Position, side: Side, volume: number): Promise<string> {
  const { lots, reason } = await tradeAtMarket(position, closingDirection(side), [{ offset: 'OPEN', volume }])
  const summary = t('lockResult', position.instrument_id, lots, volume)
  if (reason) throw new Error(`${summary} (${reason})`)
  return summary
}

const PAGE_SIZE = 200

/** Cancel every order, also after a failure. Describe the result, if there were any. */
async function cancelEach<T>(chosen: T[], cancelOne: (order: T) => Promise<unknown>, result: Word): Promise<string> {
  const failures: string[] = []
  for (const order of chosen) await cancelOne(order).catch((error: Error) => failures.push(error.message))
  const summary = t(result, chosen.length - failures.length)
  if (failures.length) throw new Error(`${summary} (${failures.join('; ')})`)
  return chosen.length ? summary : ''
}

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
  const remove = (one: Conditional) => call('DELETE', `/api/order/conditional/${one.conditional_order_id}`)
  return cancelEach(pending.filter(unwanted), remove, result)
}

export interface HeldSide {
  position: Position
  side: Side
  volume: number
}

/** Split positions into their long and short sides. */
export const sides = (positions: Position[]): HeldSide[] =>
  positions
    .flatMap((position) =>
      (['long', 'short'] as const).map((side) => ({ position, side, volume: position[`volume_${side}`] })),
    )
    .filter((one) => one.volume > 0)

/** Return the sides that cannot be closed now. Throws an Error that says why, if that is all of them. */
async function blockedSides(held: HeldSide[]): Promise<HeldSide[]> {
  const obstacles = await Promise.all(held.map((one) => obstacleToClosing(one.position, one.side, one.volume)))
  if (obstacles.every(Boolean))
    throw new Error(held.map((one, at) => describeClose(one.position, 0, one.volume, obstacles[at])).join('\n'))
  return held.filter((_, at) => obstacles[at])
}

/**
 * Make the selected account flat, and cancel every order that could change that. One failure does not stop the rest, and
 * a position that could not be closed keeps its closing orders and its stops. If none can be closed, nothing changes.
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
  const working = workingOrders.value
  const blocked = await blockedSides(sides(heldPositions.value))
  const unwanted = working.filter((order) => !blocked.some(({ position, side }) => closes(order, position, side)))
  const held = async () =>
    (await call<{ positions: Position[] }>('GET', `/api/position/account/${account_id}`)).positions
  await attempt(cancelConditionals(account_id, (one) => one.offset === 'OPEN', 'openingCancelled')) // first, or the closes could trigger them
  const keepsSome = unwanted.length < working.length
  await attempt(keepsSome ? cancelEach(unwanted, cancel, 'cancelledCount') : cancelAll(undefined, account_id))
  for (const { position, side, volume } of sides(await held())) await attempt(closePosition(position, side, volume))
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
