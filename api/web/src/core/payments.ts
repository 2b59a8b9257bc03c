/**
 * Payments. The exchange's own records decide whether one may be a duplicate, so the rule holds on any computer.
 *
 * The page asks about the equal payments that it finds. The exchange rejects the request if another one follows them.
 */
import type { Flow } from './api'
import { exactMoney, formatTime } from './format'
import { callOnce, forgetAttempts } from './idempotency'
import { Declined } from './questions'
import { ApiError, call } from './session'
import { t } from './words'

const DAY_NS = 24 * 3600e9
const PAGE_SIZE = 200
const LISTED_MAX = 5 // in the question
const TRIES_MAX = 10

interface Payment {
  account_id: string
  credit: number // negative for a withdrawal
  isAdjustment?: boolean
}

interface EqualPayments {
  recent: Flow[] // of the last 24 hours, newest first
  seenIndex: number // the list is complete up to here
}

const creditOf = ({ transaction_type, amount }: Flow) =>
  ['deposit', 'bank_in'].includes(transaction_type) ? amount : -amount

/** Find the equal payments among the account's latest transactions. */
async function findEqual({ account_id, credit }: Payment): Promise<EqualPayments> {
  try {
    const { state_time_ns } = await call<{ state_time_ns: number }>('GET', '/api/time') // a recording has its own dates
    const path = `/api/account/${account_id}/transactions?page_size=${PAGE_SIZE}&start_ns=${state_time_ns - DAY_NS}`
    const { records, applied_index } = await call<{ records: Flow[]; applied_index: number }>('GET', path)
    const recent = records.filter((flow) => creditOf(flow) === credit)
    return { recent, seenIndex: applied_index }
  } catch (error) {
    throw new Error(t('paymentUnchecked', (error as Error).message))
  }
}

function describeEqual({ account_id, credit, isAdjustment }: Payment, booked: Flow[]): string {
  const describe = (flow: Flow) => formatTime(flow.time_ns, 'moment') + (flow.remark ? ` (${flow.remark})` : '')
  const times = booked.slice(0, LISTED_MAX).map(describe)
  if (booked.length > LISTED_MAX) times.push('…')
  const word = isAdjustment ? 'equalAdjustment' : credit > 0 ? 'equalDeposit' : 'equalWithdrawal'
  return t(word, account_id, exactMoney(Math.abs(credit)), times.join(', '))
}

/** Send a payment. If an equal one is booked, ask first. Throws Declined. */
export async function pay<T>(path: string, body: object, payment: Payment): Promise<T> {
  for (let tries = 1; ; tries++) {
    const { recent, seenIndex } = await findEqual(payment)
    const confirmedAfter = recent[0]?.log_index
    if (confirmedAfter !== undefined) {
      const mayBeOwn = forgetAttempts(path, body, confirmedAfter)
      const fact = describeEqual(payment, recent)
      const question = t('bookAgain', mayBeOwn ? t('probablyOwnPayment', fact) : fact)
      if (!confirm(question)) throw new Declined(t('notBookedAgain', fact))
    }
    try {
      return await callOnce<T>(path, body, { unless_equal_after: seenIndex, confirmedAfter })
    } catch (error) {
      const hasLostRace = error instanceof ApiError && error.body.name === 'EQUAL_PAYMENT_BOOKED'
      if (!hasLostRace || tries === TRIES_MAX) throw error
    }
  }
}
