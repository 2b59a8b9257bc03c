/** The order ticket's settings, and the orders that they describe. A button's label and its request both come from `plan`. */
import type { DryRun, Instrument } from './api'
import { pause } from './failover'
import { percent } from './format'
import { startAction } from './results'
import { connection } from './socket'
import { account, heldPositions, lastPrice, tick } from './state'
import { privateSignal, preference } from './storage'
import {
  closingParts,
  describeOrder,
  dryRun,
  freeLots,
  roundToTick,
  submit,
  type Direction,
  type Offset,
  type Terms,
} from './trading'
import { triggerQuestion } from './triggers'
import { orderSide, t } from './words'

export const OFFSETS = ['AUTO', 'OPEN', 'CLOSE', 'CLOSETODAY'] as const
export const PRICE_MODES = ['opposite', 'join', 'latest', 'through'] as const
export const KINDS = {
  limit: {},
  market: { price_type: 'MARKET' },
  fak: { time_condition: 'IOC' },
  fok: { time_condition: 'IOC', volume_condition: 'ALL' },
} as const
export const LOTS = [1, 2, 5, 10, 20]
const DRY_RUN_WAIT_MS = 2_000 // the order's price gets old meanwhile
export type PriceMode = (typeof PRICE_MODES)[number]
/** How to choose the offset. AUTO closes an opposite position and opens the remaining lots; ONLY_CLOSE never opens. */
export type OffsetMode = Offset | 'AUTO' | 'ONLY_CLOSE'

export const offset = privateSignal<OffsetMode>('AUTO')
export const kind = privateSignal<keyof typeof KINDS>('limit')
export const priceMode = preference<PriceMode>('price-mode', 'opposite')
export const fixedPrice = privateSignal<number | undefined>(undefined) // overrides the price mode; NaN while the field is invalid
export const volume = privateSignal(1)
// The exits' distances from the order's price.
export const bracketTicks = {
  stop_loss: privateSignal<number | undefined>(undefined),
  take_profit: privateSignal<number | undefined>(undefined),
}
export const picked = privateSignal(false) // a price was picked from the order book
export const throughTicks = preference('through-ticks', 1)
export const confirmAbove = preference('ask-above', 20) // larger orders need confirmation

export function followBook(mode: PriceMode): void {
  priceMode.value = mode
  fixedPrice.value = undefined
}

let ticketInstrument = ''

/** Clear the settings that make sense for one instrument only. The lots stay while the instrument does. */
export function switchTicket(instrument_id: string): void {
  if (instrument_id !== ticketInstrument) volume.value = 1
  ticketInstrument = instrument_id
  fixedPrice.value = undefined
  bracketTicks.stop_loss.value = bracketTicks.take_profit.value = undefined
}

export function stepPrice({ instrument_id, price_tick }: Instrument, ticks: number): void {
  fixedPrice.value = roundToTick((fixedPrice.value || lastPrice(instrument_id)) + ticks * price_tick, price_tick)
}

/** Return the price that a mode gives now. Throws an Error if there is none. */
function bookPrice(instrument: Instrument, direction: Direction, mode: PriceMode): number {
  if (connection.value !== 'live') throw new Error(t('stalePrices'))
  if (mode === 'latest') return lastPrice(instrument.instrument_id)
  const now = tick(instrument.instrument_id).value
  const wantsBid = (direction === 'BUY') === (mode === 'join')
  const quote = wantsBid ? now?.bid_price : now?.ask_price
  if (!quote) throw new Error(t(wantsBid ? 'noBid' : 'noAsk'))
  if (mode !== 'through') return quote
  const beyond = roundToTick(
    quote + (wantsBid ? -1 : 1) * throughTicks.value * instrument.price_tick,
    instrument.price_tick,
  )
  return Math.min(Math.max(beyond, instrument.lower_limit ?? instrument.price_tick), instrument.upper_limit ?? Infinity)
}

/** Return the limit price, or undefined for a market order. Throws an Error if it is invalid; a typed price is never adjusted. */
function limitPrice(instrument: Instrument, direction: Direction): number | undefined {
  const price = fixedPrice.value
  if (kind.value === 'market') return undefined
  if (price === undefined) return bookPrice(instrument, direction, priceMode.value)
  if (!(price > 0)) throw new Error(t('required', t('price')))
  if (roundToTick(price, instrument.price_tick) !== price) throw new Error(t('offTick', price, instrument.price_tick))
  return price
}

/** Return the stop loss and take profit prices of an opening order. A market order counts from the opposite quote. */
function bracket(
  instrument: Instrument,
  direction: Direction,
  price: number | undefined,
): Pick<Terms, 'stop_loss' | 'take_profit'> {
  const at = (name: keyof typeof bracketTicks, way: number) => {
    const ticks = bracketTicks[name].value ?? 0
    if (!Number.isInteger(ticks) || ticks < 0) throw new Error(t('invalidTicks'))
    if (!ticks) return undefined
    const entry = price ?? bookPrice(instrument, direction, 'opposite')
    const distance = (direction === 'BUY' ? way : -way) * ticks * instrument.price_tick
    if (entry + distance <= 0) throw new Error(t('tooManyTicks', t(`${name}_ticks`), ticks))
    return roundToTick(entry + distance, instrument.price_tick)
  }
  return { stop_loss: at('stop_loss', -1), take_profit: at('take_profit', 1) }
}

const positionIn = (instrument: Instrument) =>
  heldPositions.value.find((one) => one.instrument_id === instrument.instrument_id)
const closedBy = (direction: Direction) => (direction === 'BUY' ? 'short' : 'long')

/** Return the lots that an order in this direction could close now. */
export function closableLots(instrument: Instrument, direction: Direction): number {
  const position = positionIn(instrument)
  return position ? freeLots(position, closedBy(direction)) : 0
}

/** Return the lots of the position that an order in this direction would reduce, with those that working orders are closing. */
export const opposedLots = (instrument: Instrument, direction: Direction): number =>
  positionIn(instrument)?.[`volume_${closedBy(direction)}`] ?? 0

/** Split the ticket's lots by offset. */
export function parts(
  instrument: Instrument,
  direction: Direction,
  mode = offset.value,
): { offset: Offset; volume: number }[] {
  const lots = volume.value
  if (mode !== 'AUTO' && mode !== 'ONLY_CLOSE') return [{ offset: mode, volume: lots }]
  const closed = Math.min(lots, opposedLots(instrument, direction))
  const closing = closed > 0 ? closingParts(positionIn(instrument)!, closedBy(direction), closed) : []
  return closing.length && closed === lots ? closing : [...closing, { offset: 'OPEN', volume: lots - closed }]
}

/**
 * Return the orders that the ticket would send now. Throws an Error if it is incomplete or invalid.
 * `at` is a limit price that overrides the ticket's price, and its market order type.
 */
export function plan(instrument: Instrument, direction: Direction, mode = offset.value, at?: number): Terms[] {
  if (!Number.isInteger(volume.value) || volume.value < 1) throw new Error(t('invalidLots'))
  const [free, held] = [closableLots(instrument, direction), opposedLots(instrument, direction)]
  if (mode === 'ONLY_CLOSE' && free < volume.value) throw new Error(t('onlyClosable', free))
  if (mode === 'AUTO' && free < Math.min(volume.value, held)) throw new Error(t('lotsReserved', held - free))
  if (at && connection.value !== 'live') throw new Error(t('stalePrices'))
  const price = at ?? limitPrice(instrument, direction)
  return parts(instrument, direction, mode).map((part) => ({
    instrument_id: instrument.instrument_id,
    direction,
    price,
    ...part,
    ...KINDS[at && kind.value === 'market' ? 'limit' : kind.value],
    ...(part.offset === 'OPEN' && bracket(instrument, direction, price)),
  }))
}

/** Explain a dry run's warning in the user's language, or return an empty string if it has none. */
export function warningOf({ warning, risk_level }: DryRun): string {
  if (!warning) return ''
  return t(risk_level === 'liquidation' ? 'liquidatedAfter' : 'criticalAfter')
}

/** Return a warning if an order would take the account to the critical risk level, or else an empty string. */
async function riskWarning(account_id: string, order: Terms): Promise<string> {
  if (order.offset !== 'OPEN') return ''
  const answer = dryRun(account_id, order).catch(() => undefined) // the order itself reports any error
  const run = await Promise.race([answer, pause(DRY_RUN_WAIT_MS).then(() => undefined)])
  return run?.warning ? `${t('ratioAfter')}: ${percent(run.risk_ratio)}\n${warningOf(run)}` : ''
}

const sending = new Set<string>() // the presses that have no answer yet

/**
 * Send the ticket's orders in sequence. It stops at one that is rejected or cancelled, so a failed close never opens a
 * position. The same press is ignored until its answer has come.
 */
export async function send(
  instrument: Instrument,
  direction: Direction,
  mode = offset.value,
  at?: number,
): Promise<void> {
  const press = [instrument.instrument_id, direction, mode, at, volume.value, fixedPrice.value].join()
  if (sending.has(press)) return
  sending.add(press)
  const [ids, lines]: [string[], string[]] = [[], []]
  const show = startAction()
  try {
    const orders = plan(instrument, direction, mode, at)
    const { account_id } = account.value!
    const largeOrder = volume.value > confirmAbove.value ? t('confirmLots', volume.value) : ''
    const { stop_loss, take_profit } = orders.at(-1)!
    const exitQuestion = triggerQuestion(instrument, [stop_loss, take_profit])
    const distantExit = exitQuestion && `${t('exitsAreTicks')}\n${exitQuestion}`
    for (const [index, order] of orders.entries()) {
      const warning = await riskWarning(account_id, order) // only now, because an earlier part may free margin
      const question = [warning, ...(index ? [] : [distantExit, largeOrder])].filter(Boolean).join('\n\n')
      if (question && !confirm(`${instrument.instrument_id} ${orderSide(order)}\n${question}`)) {
        lines.push(index ? t('restNotSent') : '')
        break
      }
      const result = await submit(order, account_id)
      ids.push(result.order_id)
      lines.push(describeOrder(order, result))
      if (result.cancel_reason && index < orders.length - 1) throw new Error(t('restNotSent'))
    }
    show(lines.join('\n'), false, ids.length === orders.length ? ids : undefined)
  } catch (error) {
    show([...lines, (error as Error).message].join('\n'), true)
  } finally {
    sending.delete(press)
  }
}
