/** Payments. The exchange's own records decide whether one may be a duplicate, so the rule holds on any computer. */
import type { Flow } from './api'
import { exactMoney, formatTime } from './format'
import { Declined, callOnce, forgetAttempts } from './intention'
import { call } from './session'
import { t, type Word } from './words'

const RECENT_NS = 24 * 3600e9

type Payment = Pick<Flow, 'account_id' | 'transaction_type' | 'amount'>

/** Return the newest equal payment of the last 24 hours, among the account's latest 200 transactions. */
async function findEqual({ account_id, transaction_type, amount }: Payment): Promise<Flow | undefined> {
  try {
    const { state_time_ns } = await call<{ state_time_ns: number }>('GET', '/api/time') // a recording has its own dates
    const path = `/api/account/${account_id}/transactions?page_size=200&start_ns=${state_time_ns - RECENT_NS}`
    const { records } = await call<{ records: Flow[] }>('GET', path)
    return records.find((flow) => flow.transaction_type === transaction_type && flow.amount === amount)
  } catch (error) {
    throw new Error(t('paymentUnchecked', (error as Error).message))
  }
}

/** Send a payment. If it has no reference and an equal one is booked, ask first. Throws Declined. */
export async function pay<T>(path: string, body: object, payment: Payment): Promise<T> {
  const booked = !(body as { request_id?: string }).request_id && (await findEqual(payment))
  if (!booked) return callOnce<T>(path, body)
  forgetAttempts(path, body, booked.log_index)
  const kind = t(booked.transaction_type as Word)
  const fact = t(
    'equalPayment',
    booked.account_id,
    kind,
    exactMoney(booked.amount),
    formatTime(booked.time_ns, 'moment'),
  )
  if (!confirm(t('bookAgain', fact))) throw new Declined(t('notBookedAgain', fact))
  return callOnce<T>(path, body, booked.log_index)
}
