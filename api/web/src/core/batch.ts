/** A table of orders: its preview, and the rows that this tab has sent. */
import type { BatchResult, DryRun, OrderTable } from './api'
import './batchWords'
import { money } from './format'
import { instrumentOf } from './instruments'
import { isUnanswered, withKey } from './idempotency'
import { ApiError, UnknownOutcome, call, unansweredKeys } from './session'
import { dryRun, listedOrder, orderStatus, type Terms } from './trading'
import { t } from './words'

const BATCH = '/api/order/batch'

export interface Row {
  line: number
  terms: Terms
  key: string // the idempotency key; empty until the row is sent
  state: 'ready' | 'depends' | 'rejected' | 'unknown' | 'sent'
  note: string
  margin: number
  fee: number
}

type Outcome = Pick<Row, 'state' | 'note'> & Partial<Row>

export const isToSend = ({ state }: Row): boolean => state !== 'rejected' && state !== 'sent'

const sum = (rows: Row[], of: (row: Row) => number) => rows.reduce((total, row) => total + of(row), 0)
const marginOf = (rows: Row[]): number => sum(rows, (row) => row.margin)

/** Return the rows that this tab has sent for an account, or may have sent. */
export const sentRows = (account_id: string): Row[] => JSON.parse(sessionStorage.getItem(`batch ${account_id}`) ?? '[]')

export const forgetSentRows = (account_id: string): void => sessionStorage.removeItem(`batch ${account_id}`)

function remember(account_id: string, rows: Row[]): void {
  const others = sentRows(account_id).filter(({ key }) => !rows.some((row) => row.key === key))
  const sent = rows.filter(({ state }) => state === 'sent' || state === 'unknown')
  sessionStorage.setItem(`batch ${account_id}`, JSON.stringify([...others, ...sent]))
}

/** Return true if an earlier order can make room for this one. Whether it does depends on how it trades. */
function canMakeRoom(earlier: Terms, order: Terms): boolean {
  const isOpposite = earlier.direction !== order.direction
  if (order.offset !== 'OPEN')
    return earlier.offset === 'OPEN' && isOpposite && earlier.instrument_id === order.instrument_id
  const productOf = ({ instrument_id }: Terms) => instrumentOf(instrument_id)?.product || instrument_id
  return earlier.offset !== 'OPEN' || (isOpposite && productOf(earlier) === productOf(order)) // may share its margin
}

/** Return why an order that passes alone does not fit after the earlier rows, or an empty string if it fits. */
function shortage(order: Terms, run: DryRun, earlier: Row[]): string {
  const left = run.available - sum(earlier, (row) => row.margin + row.fee)
  if (order.offset === 'OPEN' && run.margin + run.commission > left) return t('fundsAfterRows', money(left))
  const isAlike = ({ terms }: Row) =>
    terms.instrument_id === order.instrument_id && terms.direction === order.direction && terms.offset === order.offset
  const lots = run.max_volume - sum(earlier.filter(isAlike), (row) => row.terms.volume)
  const listed = instrumentOf(order.instrument_id)
  const isOrderSizeLimit = [listed?.volume_max, listed?.market_volume_max].includes(run.max_volume) // each row gets its own
  return order.volume > lots && !isOrderSizeLimit ? t('lotsAfterRows', Math.max(lots, 0)) : ''
}

/** Check an order as the exchange will see it: after the earlier rows that will be sent. */
async function check(account_id: string, order: Terms, earlier: Row[]): Promise<Outcome> {
  const lines = earlier.filter((row) => canMakeRoom(row.terms, order)).map((row) => row.line)
  const doesNotFit = (note: string): Outcome =>
    lines.length ? { state: 'depends', note: t('dependsOnRows', lines.join(', ')) } : { state: 'rejected', note }
  try {
    const run = await dryRun(account_id, order)
    const problem = shortage(order, run, earlier)
    const note = `${t('margin')} ${money(run.margin)}, ${t('fee')} ${money(run.commission)}`
    return { state: 'ready', note, margin: run.margin, fee: run.commission, ...(problem && doesNotFit(problem)) }
  } catch (error) {
    if (!(error instanceof ApiError) || error.body.retry !== 'no') throw error
    const needsRoom = /^(INSUFFICIENT_(FUNDS|POSITION)|POSITION_LIMIT|RISK_RATIO_TOO_HIGH)$/.test(error.body.name)
    return needsRoom ? doesNotFit(error.message) : { state: 'rejected', note: error.message }
  }
}

const sentNote = (order_id: string) => `${t('sent')}: ${order_id}`

/** Return a row as sent if the user's orders list it, although its response was lost. */
function current(row: Row): Row {
  const order = listedOrder(row.key)
  return order ? { ...row, state: 'sent', note: sentNote(order.order_id) } : row
}

/** Describe a row, with the status that its order has now. */
export function statusOf(row: Row): string {
  const order = row.key && listedOrder(row.key)
  return order ? `${sentNote(order.order_id)} ${orderStatus(order, order)}` : row.note
}

const requestOf = (account_id: string, rows: Row[]) => ({ account_id, orders: rows.map((row) => row.terms) })

/** Say what "Send all" would send, and what has been sent before. */
export function summaryOf(account_id: string, rows: Row[]): string {
  const toSend = rows.filter(isToSend)
  const leftOut = rows.length - toSend.length
  const mayBeSent = toSend.some((row) => row.state === 'unknown') || isUnanswered(BATCH, requestOf(account_id, toSend))
  const notes = [leftOut && t('rowsLeftOut', leftOut), mayBeSent && t('rowsMayBeSent')].filter(Boolean)
  return `${t('rows', toSend.length)}, ${t('margin')} ${money(marginOf(toSend))}. ${notes.join(' ') || t('notSentYet')}`
}

/** Preview a table's orders in their order. An order that has been sent keeps its key and its result. */
export async function previewRows(account_id: string, orders: OrderTable['orders']): Promise<Row[]> {
  const sent = sentRows(account_id)
  const rows: Row[] = []
  for (const { line, instrument_id, direction, offset, volume, price } of orders) {
    const pricing = price === null ? { price_type: 'MARKET' } : { price }
    const terms = { instrument_id, direction, offset, volume, ...pricing } as Terms
    const at = sent.findIndex((row) => JSON.stringify(row.terms) === JSON.stringify(terms))
    const outcome = at >= 0 ? current(sent.splice(at, 1)[0]!) : await check(account_id, terms, rows.filter(isToSend))
    rows.push({ key: '', margin: 0, fee: 0, ...outcome, line, terms })
  }
  return rows
}

function outcomeOf(row: Row, { data, error }: BatchResult['results'][number]): Outcome {
  if (data) return { state: 'sent', note: sentNote(data.order_id) }
  return error!.outcome === 'unknown' ? row : { state: 'rejected', note: new ApiError(error!).message }
}

/** Send the rows that the preview allowed, and pass all rows to `show` whenever they change. */
export function sendRows(account_id: string, rows: Row[], show: (rows: Row[]) => void): Promise<string> {
  const toSend = rows.filter(isToSend)
  return withKey(BATCH, requestOf(account_id, toSend), (key) => {
    const keyed = rows.map((row) =>
      isToSend(row) && row.state !== 'unknown' ? { ...row, key: `${key}-${toSend.indexOf(row)}` } : row,
    )
    const mayHaveRun = (row: Row) => unansweredKeys.has(key) || row.state === 'unknown'
    for (const row of keyed.filter(isToSend).filter(mayHaveRun)) unansweredKeys.add(row.key)
    return sendKeyedRows(account_id, keyed, show)
  })
}

async function sendKeyedRows(account_id: string, rows: Row[], show: (rows: Row[]) => void): Promise<string> {
  const update = (changed: Row[]) => {
    remember(account_id, changed)
    show(rows.map((row) => changed.find(({ key }) => key === row.key) ?? row))
  }
  const sending = rows.filter(isToSend).map((row): Row => ({ ...row, state: 'unknown', note: t('rowUnanswered') }))
  update(sending) // first, in case the user leaves before the response
  const { results } = await call<BatchResult>('POST', BATCH, {
    account_id,
    orders: sending.map(({ terms, key }) => ({ ...terms, client_order_id: key })),
  }).catch((error: unknown) => {
    if (!(error instanceof UnknownOutcome)) update(rows.filter(isToSend))
    throw error
  })
  const answered = sending.map((row, at) => ({ ...row, ...outcomeOf(row, results[at]!) }))
  update(answered)
  const count = (all: Row[], state: Row['state']) => all.filter((row) => row.state === state).length
  if (count(answered, 'unknown')) throw new UnknownOutcome(true, false)
  return `${t('sent')}: ${count(answered, 'sent')}; ${t('rejected')}: ${count([...rows, ...answered], 'rejected')}`
}
