/**
 * Payments. The exchange's own records decide whether one may be a duplicate, so the rule holds on any computer.
 *
 * A payment's idempotency key is derived from those records. Two colleagues who send equal payments at the same moment
 * therefore use the same key, and the exchange rejects the second one.
 */
import type { Flow } from './api'
import { exactMoney, formatTime } from './format'
import { Declined, callOnce, forgetAttempts } from './intention'
import { ApiError, call } from './session'
import { checksumOf } from './unanswered'
import { t, type Word } from './words'

const DAY_NS = 24 * 3600e9
const PAGE_SIZE = 200
const LISTED_MAX = 5 // in the question
const TRIES_MAX = 50

type Payment = Pick<Flow, 'account_id' | 'transaction_type' | 'amount'>

interface EqualPayments {
  recent: Flow[] // of the last 24 hours, newest first
  lastIndex: number // no equal payment of that period has a later log index
  keyPrefix: string // changes with each equal payment, and before one leaves that period
}

/** Find the equal payments among the account's latest transactions. */
async function findEqual({ account_id, transaction_type, amount }: Payment): Promise<EqualPayments> {
  try {
    const { state_time_ns } = await call<{ state_time_ns: number }>('GET', '/api/time') // a recording has its own dates
    const path = `/api/account/${account_id}/transactions?page_size=${PAGE_SIZE}&start_ns=${state_time_ns - DAY_NS}`
    const { records } = await call<{ records: Flow[] }>('GET', path)
    const recent = records.filter((flow) => flow.transaction_type === transaction_type && flow.amount === amount)
    const lastIndex = (recent[0] ?? records[PAGE_SIZE - 1])?.log_index ?? 0
    const checksum = checksumOf([transaction_type, amount, Math.floor(state_time_ns / DAY_NS)])
    return { recent, lastIndex, keyPrefix: `web${checksum}-${lastIndex}` }
  } catch (error) {
    throw new Error(t('paymentUnchecked', (error as Error).message))
  }
}

function describeEqual({ account_id, transaction_type, amount }: Payment, booked: Flow[]): string {
  const describe = (flow: Flow) => formatTime(flow.time_ns, 'moment') + (flow.remark ? ` (${flow.remark})` : '')
  const times = booked.slice(0, LISTED_MAX).map(describe)
  if (booked.length > LISTED_MAX) times.push('…')
  return t('equalPayment', account_id, t(transaction_type as Word), exactMoney(amount), times.join(', '))
}

/** Tell the user if an equal payment under another key was booked while hers was on its way. */
async function reportRace(payment: Payment, checkedIndex: number): Promise<void> {
  const { recent } = await findEqual(payment)
  const newer = recent.filter((flow) => flow.log_index > checkedIndex)
  if (newer.length > 1) alert(t('paymentRace', describeEqual(payment, newer)))
}

/** Send a payment. If an equal one is booked, ask first. Throws Declined. */
export async function pay<T>(path: string, body: object, payment: Payment): Promise<T> {
  const hasReference = Boolean((body as { request_id?: string }).request_id)
  let confirmedAfter: number | undefined
  let usedKeys = 0 // by this user's rejected attempts
  for (let tries = 1; ; tries++) {
    const { recent, lastIndex, keyPrefix } = await findEqual(payment)
    if (recent.length && confirmedAfter !== lastIndex) {
      forgetAttempts(path, body, lastIndex)
      const fact = describeEqual(payment, recent)
      if (!confirm(t('bookAgain', fact))) throw new Declined(t('notBookedAgain', fact))
      confirmedAfter = lastIndex
      usedKeys = 0
    }
    try {
      const result = await callOnce<T>(path, body, { key: `${keyPrefix}-${usedKeys}`, confirmedAfter })
      reportRace(payment, lastIndex).catch(() => {}) // the payment is booked either way
      return result
    } catch (error) {
      if (hasReference || !(error instanceof ApiError) || tries === TRIES_MAX) throw error
      if (error.body.details.repeated || error.body.name === 'REQUEST_ID_REUSED') usedKeys++
      else if (error.body.name !== 'PAYMENT_ALREADY_BOOKED') throw error
    }
  }
}
