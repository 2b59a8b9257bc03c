/** Idempotency keys for the pages' writes. With `callOnce`, a retry never executes a request twice. */
import { formatTime } from './format'
import { notify } from './notifications'
import { confirmOrStop } from './questions'
import { ApiError, UnknownOutcome, call, newId, unansweredKeys, user } from './session'
import { checksumOf, removeAttempt, storeAttempt, storedAttempts, type Attempt } from './unanswered'
import { t } from './words'

const RESEND_MS = 600_000 // later, the exchange may have evicted the key, or the user may mean a second payment
const DAY_MS = 24 * 3_600_000

interface OrderOptions {
  topic: unknown[] // the terms that a retry keeps, even if its price follows the market
  isListed: (key: string) => boolean // the user can see that order, so she may mean a second one
}

interface PaymentOptions {
  unless_equal_after: number | undefined // the exchange rejects the payment if an equal one has a later log index
  confirmedAfter: number | undefined // the log index of the equal payment that the user has confirmed
}

const ordersInFlight = new Set<string>() // by key; a trader does not wait for one order before she sends the next
const tabAttempts = new Map<number, Attempt>() // by checksum; this tab still lacks an answer that another tab has got
let logins = 0 // counts logins and logouts, but not the renewals of a token
user.subscribe(() => logins++)

export const confirmAfterUnknown = (time_ms: number): void =>
  confirmOrStop(t('confirmAfterUnknown', formatTime(time_ms * 1e6, 'moment')))

/** Ask about the unanswered requests that a new one may repeat, unless the user has already dismissed them. */
function confirmNewRequest(same: Attempt | undefined, isRelated: (attempt: Attempt) => boolean): void {
  const doubtful = () => storedAttempts().filter((attempt) => isRelated(attempt) && !attempt.isDismissed)
  const newest = same ?? doubtful().at(-1)
  if (!newest) return
  confirmAfterUnknown(newest.time_ms)
  for (const attempt of doubtful()) storeAttempt({ ...attempt, isDismissed: true })
}

/** A retry may follow a newer preview, so the preview's token does not count. */
const requestChecksum = (path: string, body: object) =>
  checksumOf([user.peek(), path, { ...body, preview_token: undefined }])

/** Return true if this browser has sent a request, and lacks its response. */
export const isUnanswered = (path: string, body: object): boolean =>
  storedAttempts().some(({ checksum }) => checksum === requestChecksum(path, body))

/**
 * Forget the unanswered attempts that may have booked the payment at `log_index`, so that the next one gets a new key.
 * An attempt that was sent after that payment keeps its key, because it may still be executed.
 * Return true if a forgotten attempt is less than a day old, like the payments that a question lists.
 */
export function forgetAttempts(path: string, body: object, log_index: number): boolean {
  const checksum = requestChecksum(path, body)
  const isSettled = (attempt?: Attempt) => attempt?.checksum === checksum && attempt.confirmedAfter !== log_index
  const inTab = tabAttempts.get(checksum)
  if (isSettled(inTab)) tabAttempts.delete(checksum)
  const settled = [...storedAttempts(), ...(inTab ? [inTab] : [])].filter(isSettled)
  for (const attempt of settled) removeAttempt(attempt)
  return settled.some(({ time_ms }) => Date.now() - time_ms < DAY_MS)
}

/** Return the result line of a write: "Done", unless the response says that it is a repeat. */
export const resultText = (response: { repeated?: boolean }): string => t(response.repeated ? 'repeated' : 'done')

/**
 * Run `send` with an idempotency key. A recent unanswered request that is sent again unchanged gets its first key.
 * If it is older, or if another request on its topic is unanswered, ask first, unless the user has just confirmed it.
 * The topic is the path and the account, except for an order.
 */
export async function withKey<T>(
  path: string,
  body: object,
  send: (key: string) => Promise<T>,
  order?: OrderOptions,
  confirmedAfter?: number,
): Promise<T> {
  const checksum = requestChecksum(path, body)
  const topic = checksumOf(order?.topic ?? [path, (body as { account_id?: string }).account_id])
  const same = tabAttempts.get(checksum) ?? storedAttempts().findLast((attempt) => attempt.checksum === checksum)
  const isResend = same && Math.abs(Date.now() - same.time_ms) < RESEND_MS && !order?.isListed(same.key)
  if (!isResend && confirmedAfter === undefined)
    confirmNewRequest(same, (other) => other.topic === topic && !ordersInFlight.has(other.key))
  if (same && !isResend) removeAttempt(same)
  const attempt = isResend ? same : { topic, checksum, key: newId(), time_ms: Date.now(), confirmedAfter }
  if (!('password' in body)) storeAttempt(attempt) // even a checksum would help to guess a password
  tabAttempts.set(checksum, attempt)
  const login = logins
  const markAnswered = () => {
    if (login !== logins) return // she has logged out, and will not see the answer
    tabAttempts.delete(checksum)
    removeAttempt(attempt)
  }
  if (isResend) unansweredKeys.add(attempt.key)
  if (order) ordersInFlight.add(attempt.key)
  try {
    const result = await send(attempt.key)
    markAnswered()
    if (isResend) notify('other', () => t('sentAgain'))
    return result
  } catch (error) {
    if (!(error instanceof UnknownOutcome)) markAnswered()
    throw error
  } finally {
    ordersInFlight.delete(attempt.key)
  }
}

/** Send a write that must not be executed twice. Its `request_id`, if any, is a payment's reference. */
export function callOnce<T>(path: string, body: object, payment?: PaymentOptions): Promise<T> {
  const reference = (body as { request_id?: string }).request_id
  const request = { ...body, unless_equal_after: payment?.unless_equal_after }
  const send = async (key: string) => {
    if (!reference) return call<T>('POST', path, { ...request, request_id: key })
    if (unansweredKeys.has(key)) unansweredKeys.add(reference)
    else unansweredKeys.delete(reference) // it was unanswered for another request, if at all
    return call<T>('POST', path, request).catch((error: unknown) => {
      if (!(error instanceof ApiError)) throw error
      if (error.body.name === 'REQUEST_ID_REUSED') throw new Error(t('referenceUsed', reference))
      throw error.body.details.repeated ? new Error(t('referenceRejected', reference, error.message)) : error
    })
  }
  return withKey(path, body, send, undefined, payment?.confirmedAfter)
}
