/** Login state, node discovery and REST requests. The token is kept in the storage of the open tabs, and never put in a URL. */
import { batch, computed, signal } from '@preact/signals'
import type { About, Cluster, ErrorBody, Session } from './api'
import { SHORT_SILENCE_MS, type Target, inquire, isAnotherExchange, pause } from './failover'
import { inLanguage, language, t, type Word } from './words'

const TOKEN = 'token'
const TIMEOUT_MS = 10_000
const FIRST_ORDER_ATTEMPT_MS = 2_500 // leaves time to find out what became of an order whose response is lost
const RETRY_MS = 200
const BALANCED_RETRIES = 2 // few, because the silence may also be that of a busy new leader
const AGAIN_MS = 1_000 // before a read that has given up starts again
const AGAIN_MS_MAX = 60_000 // a forgotten tab must not keep a slow query running
const IMPORT_RETRY_MS = 1_000
const LOGIN = '/api/auth/login' // an unanswered login leaves nothing for the user to check
const READING_POST = /dry_run=true|\/(preview|read-table|read-roster|data\/query)(\?|$)/
const UNCERTAIN = ['OUTCOME_UNKNOWN', 'TRANSFER_FAILED', 'CHANGE_UNCERTAIN']

/** The URL that served this page. Behind a proxy it may include a path. */
export const BASE = new URL('.', location.href).href.slice(0, -1)
const DIRECT = BASE.replace('//localhost', '//127.0.0.1') // BASE as the member list would spell it

export const token = signal(sessionStorage.getItem(TOKEN))
export const user = computed(() => (token.value ? userIn(token.value) : '')) // the id of the user who is logged in
export const about = signal<About | null | undefined>(undefined) // what the exchange offers; null if it did not respond
export const visiting = computed(() => !token.value && Boolean(about.value?.public_market_data)) // viewing the market without a login
export const nodes = signal<string[]>([BASE]) // URLs to try for requests
export const members = signal<string[]>([BASE]) // URLs of the cluster members
export const leader = signal(BASE) // URL that requests are sent to
export const term = { value: 0 } // of the last leader that a node reported; no signal, because nothing shows it
export const identity = { value: '' } // of the exchange that answered last
export const sessionExpired = signal(false) // the token expired or was revoked, as opposed to a logout

export const unansweredKeys = new Set<string>() // of writes with an unknown outcome, which a form may send again

/** An error response of the API. `body` has the message in both languages. */
export class ApiError extends Error {
  constructor(readonly body: ErrorBody) {
    super(language.value === 'en' ? body.message : inChinese(body))
    if (body.message.includes('requires the permission')) this.message = t('roleForbids')
    if (this.field) this.message = this.about(t(this.field as Word))
  }

  /** The name of the request's field that the exchange could not read, without its path. */
  get field(): string | undefined {
    return (this.body.details.field as string | undefined)?.match(/\w+(?=(\[\d+\])*$)/)?.[0]
  }

  /** Describe the problem with that field, under the label that the user sees. */
  about(label: string): string {
    const { problem, problem_zh } = this.body.details
    return inLanguage([`${label}：${problem_zh}`, `${label}: ${problem}`])
  }
}

/** Return the Chinese message. Diagnostics of the SQL and JSON parsers exist only in English, so they are quoted. */
const inChinese = ({ name, message, message_zh }: ErrorBody) =>
  name === 'BAD_REQUEST' && !message_zh.includes('：') ? `${message_zh}。英文原文：${message}` : message_zh

/** No node is reachable or able to serve the request, or the outcome of a write is unknown. */
export class NoResponse extends Error {}

/** A write may have been executed. If it has an idempotency key, it is safe to send it again. */
export class UnknownOutcome extends NoResponse {
  constructor(
    readonly hasKey: boolean,
    isOrder: boolean,
  ) {
    super(t(isOrder ? 'unknownOrderOutcome' : hasKey ? 'safeToResend' : 'unknownOutcome'))
  }
}

/** Retry a lazy import until it succeeds. The node that served the page may be restarting. */
export async function retryImport<T>(part: () => Promise<T>): Promise<T> {
  for (;;) {
    try {
      return await part()
    } catch {
      await pause(IMPORT_RETRY_MS)
    }
  }
}

/** Return a random idempotency key. `crypto.randomUUID` is not used because it needs HTTPS or localhost. */
export function newId(): string {
  return [...crypto.getRandomValues(new Uint8Array(12))].map((byte) => byte.toString(16).padStart(2, '0')).join('')
}

/**
 * Send a request to the leader, following failovers.
 * Reads and requests with an idempotency key are retried on the next node. Other requests are retried only if the
 * node reports that it did not execute them. A write that may have been executed is never reported as failed.
 * Throws ApiError or NoResponse.
 */
export async function call<T>(method: string, path: string, body?: object, bearer = token.value): Promise<T> {
  const isRead = method === 'GET' || READING_POST.test(path) || Object(body).dry_run === true
  const keys = isRead ? [] : keysOf(Object(body))
  const repeatable = isRead || keys.every(Boolean)
  const isOrder = !isRead && path.startsWith('/api/order/')
  const unknownOutcome = () => {
    for (const key of keys) if (key) unansweredKeys.add(key)
    return path === LOGIN ? new NoResponse(t('unreachableRetry')) : new UnknownOutcome(repeatable, isOrder)
  }
  const end = Date.now() + TIMEOUT_MS
  const firstTerm = term.value
  const asker = bearer === token.value && user.peek()
  let unknown = keys.some((key) => unansweredKeys.has(key)) // an attempt may have been executed
  for (let tries = 1; ; tries++) {
    const isLastAttempt = Date.now() > end // even one that used up all the time gets another
    // A load balancer may pick the silent node again. With the old term, such a retry is given up as quickly.
    const known = proxied && repeatable && tries <= 1 + BALANCED_RETRIES ? firstTerm : term.value
    const target = { url: leader.value, term: known, isTermCurrent: repeatable && known > 0, identity: identity.value }
    const timeout = isOrder && repeatable && !unknown ? FIRST_ORDER_ATTEMPT_MS : TIMEOUT_MS
    const response = await attempt(target, timeout, method, path, body, bearer)
    if (asker && asker !== user.peek()) throw new Error(t('sessionExpired')) // the next user must not get the response
    if (response?.success) {
      if (unknown && rowErrors(response.data).some((error) => !isDecision(error))) throw unknownOutcome()
      return response.data as T
    }
    let wait = 0
    if (response === undefined) {
      unknown = !isRead
      nextNode(target.url)
      if (isLastAttempt || !repeatable) throw unknown ? unknownOutcome() : new NoResponse(t('unreachableRetry'))
    } else {
      const { name, retry, details } = response.error
      if ((name === 'NOT_AUTHENTICATED' || name === 'TOKEN_REVOKED') && bearer === token.value) clearToken() // a password change may already have replaced the token
      unknown ||= !isRead && mayHaveRun(response.error)
      wait = Number(details.retry_after_ms ?? 0)
      const expired = Date.now() > end
      const canRetry = (retry === 'same_id' && repeatable) || retry === 'after_ms'
      if (expired || !canRetry || wait > TIMEOUT_MS) {
        const hasOpenedAccount = path === '/api/account/open' && 'account_id' in details && retry === 'no'
        if (unknown && !isDecision(response.error) && !hasOpenedAccount) throw unknownOutcome()
        const error = new ApiError(response.error)
        throw expired && retry === 'after_ms' ? new NoResponse(error.message) : error
      }
      const hint = (details as { leader?: { url?: string } | null }).leader?.url
      if (hint) leader.value = hint
      else if (['NOT_LEADER', 'NO_QUORUM', 'REMOVED'].includes(name)) nextNode(target.url)
    }
    await pause(Math.max(wait, tries <= nodes.value.length ? 0 : RETRY_MS))
  }
}

/**
 * Return true if this attempt may have been executed, or if the leader found its key. A node that cannot look for the
 * key says `unknown` too, but `call` knows its own earlier attempts.
 */
const mayHaveRun = ({ name, outcome, retry, details }: ErrorBody) =>
  outcome === 'unknown' && (retry === 'same_id' || UNCERTAIN.includes(name) || details.key_used === true)

/** Return the errors of a batch's items. Other responses have none. */
const rowErrors = (data: unknown): ErrorBody[] =>
  (data as { results?: { error?: ErrorBody | null }[] } | null)?.results?.flatMap(({ error }) => error ?? []) ?? []

/** Return true for a rejection by the trading rules. They would have answered a known key with its first result. */
const isDecision = ({ code, name, retry, details }: ErrorBody) =>
  code < 7000 && name !== 'RIGHTS_ENDED' && details.key_used !== true && retry === 'no'

/**
 * Repeat a read for as long as the exchange is unreachable or busy, and pass each such error's message to `waiting`.
 * Throws any other error, and the signal's reason once it is aborted.
 */
export async function patiently<T>(
  read: () => Promise<T>,
  wanted: AbortSignal,
  waiting: (message: string) => void,
): Promise<T> {
  for (let delay = AGAIN_MS; ; delay = Math.min(2 * delay, AGAIN_MS_MAX)) {
    wanted.throwIfAborted()
    try {
      return await read()
    } catch (error) {
      const refusal = error instanceof ApiError ? error.body : undefined
      if (!(error instanceof NoResponse || (refusal && /^(after_ms|same_id)$/.test(refusal.retry)))) throw error
      wanted.throwIfAborted()
      waiting((error as Error).message)
      await pause(Number(refusal?.details.retry_after_ms ?? 0) + delay)
    }
  }
}

/** Return the idempotency key of the request, or of each order in it. A missing key is empty. */
function keysOf(body: {
  request_id?: string
  client_order_id?: string
  orders?: { client_order_id?: string }[]
  rows?: { request_id?: string }[]
}): string[] {
  if (body.rows) return body.rows.map((row) => row.request_id ?? '')
  return body.orders?.map((one) => one.client_order_id ?? '') ?? [body.request_id ?? body.client_order_id ?? '']
}

type Answer = { success: true; data: unknown } | { success: false; error: ErrorBody }

/** Keep a decimal as text if a JavaScript number would round it. This is a reviver for `JSON.parse`. */
function keepDigits(_key: string, value: unknown, { source = '' }: { source?: string } = {}): unknown {
  const isLongDecimal = typeof value === 'number' && /^-?\d{12,}\.\d+$/.test(source)
  return isLongDecimal && source.replace(/\.?0*$/, '') !== String(value) ? source : value
}

/** Send the request once. Return undefined if there is no response. */
async function attempt(
  target: Target,
  timeout_ms: number,
  method: string,
  path: string,
  body: object | undefined,
  bearer: string | null,
): Promise<Answer | undefined> {
  const headers: Record<string, string> = bearer ? { Authorization: `Bearer ${bearer}` } : {}
  if (body) headers['Content-Type'] = 'application/json'
  const request = new AbortController()
  const giveUp = () => request.abort()
  let stopAsking = () => {}
  const timeout = setTimeout(giveUp, timeout_ms)
  const silence = setTimeout(() => {
    if (!path.startsWith('/admin/cluster/')) stopAsking = whenReplaced(target, giveUp) // those may replace the leader
  }, SHORT_SILENCE_MS)
  try {
    const response = await fetch(target.url + path, {
      method,
      headers,
      body: body && JSON.stringify(body),
      signal: request.signal,
    })
    term.value = Number(response.headers.get('X-Term') ?? term.value)
    noteIdentity(response.headers.get('X-Exchange-Identity'))
    const isQuery = path.startsWith('/api/data/query')
    const answer = (isQuery ? JSON.parse(await response.text(), keepDigits) : await response.json()) as Answer
    return answer.success || answer.error.outcome ? answer : undefined // a proxy's own error can be JSON too
  } catch {
    return undefined
  } finally {
    clearTimeout(timeout)
    clearTimeout(silence)
    stopAsking()
  }
}

/** Download a file with the token in a header, never in the URL. Return the server's notes about missing rows. */
export async function download(path: string, name: string, query?: object): Promise<string[]> {
  const headers = { Authorization: `Bearer ${token.value}`, 'Content-Type': 'application/json' }
  const response = await fetch(
    leader.value + path,
    query ? { method: 'POST', headers, body: JSON.stringify(query) } : { headers },
  ).catch(() => Promise.reject(new NoResponse(t('unreachableRetry'))))
  if (!response.ok) throw new ApiError(((await response.json()) as { error: ErrorBody }).error)
  save(await response.blob(), name)
  return JSON.parse(response.headers.get('X-Notes') ?? '[]') as string[]
}

export function save(content: Blob, name: string): void {
  const link = document.createElement('a')
  link.href = URL.createObjectURL(content)
  link.download = name
  link.click()
  setTimeout(() => URL.revokeObjectURL(link.href), 60_000)
}

/** Remember which exchange has answered, and warn if it is another one than before. */
export function noteIdentity(reported: string | null | undefined): void {
  if (isAnotherExchange(identity.value, reported))
    console.warn(`The exchange's identity has changed from ${identity.value} to ${reported}.`)
  if (reported) identity.value = reported
}

/** Send further requests to the next node in the list, unless they have already moved on from the one that failed. */
export function nextNode(failed: string): void {
  if (leader.value !== failed) return
  leader.value = nodes.value[(nodes.value.indexOf(leader.value) + 1) % nodes.value.length]!
}

/** Ask who leads instead of a silent node. If another does, move there and call `leave`. Return a function that stops. */
export function whenReplaced(target: Target, leave: () => void): () => void {
  const witnesses = proxied ? [BASE] : nodes.value.filter((url) => url !== target.url)
  return inquire(target, witnesses, (url, newTerm) => {
    leader.value = url
    term.value = newTerm
    leave()
  })
}

export function setToken(value: string): void {
  if (token.value && userIn(value) !== user.value) clearToken(true)
  sessionStorage.setItem(TOKEN, value)
  sessionExpired.value = false
  token.value = value
}

let renewal: { isRevoked: boolean } | undefined // set while a request is under way that revokes the token

/** Forget the token, and whatever else this tab has stored. */
export function clearToken(byUser = false): void {
  if (token.value === null) return // several requests may fail on the same expired token
  if (renewal && !byUser) return void (renewal.isRevoked = true)
  sessionStorage.clear()
  batch(() => {
    sessionExpired.value = !byUser
    token.value = null
  })
}

/**
 * Send a request that revokes the token. Go on with the token in its response, or log out if there is none.
 * The WebSocket may report the revocation first, which must not count as an expired session.
 */
export async function callRevoking<T extends { token?: string }>(path: string, body?: object): Promise<T> {
  const own = (renewal = { isRevoked: false })
  try {
    const result = await call<T>('POST', path, body)
    own.isRevoked = false
    if (result.token) setToken(result.token)
    else clearToken(true)
    return result
  } finally {
    renewal = undefined
    if (own.isRevoked) clearToken()
  }
}

/** Forget the token at once, then revoke its session. If no node responds, the session remains until it expires. */
export async function logOut(): Promise<void> {
  const bearer = token.value
  clearToken(true)
  try {
    const { sessions } = await call<{ sessions: Session[] }>('GET', '/api/auth/sessions', undefined, bearer)
    const current = sessions.find((one) => one.current)
    if (current) await call('DELETE', `/api/auth/sessions/${current.session_id}`, undefined, bearer)
  } catch (error) {
    if (!(error instanceof ApiError || error instanceof NoResponse)) throw error
  }
}

/** Share the login between tabs: a new tab asks the open ones for their token, if `wanted`. */
export function shareLogin(wanted: boolean): void {
  const tabs = new BroadcastChannel(`login ${BASE}`)
  let asking = wanted && !token.value
  tabs.onmessage = ({ data }: MessageEvent<string | null>) => {
    if (!data && token.value) tabs.postMessage(sessionStorage.getItem(TOKEN))
    else if (data && asking && !token.value) setToken(data)
    if (data) asking = false
  }
  if (asking) tabs.postMessage(null)
  setTimeout(() => {
    asking = false
  }, TIMEOUT_MS)
}

/** Return the user id in a token. */
function userIn(jwt: string): string {
  return (JSON.parse(atob(jwt.split('.')[1]!.replaceAll('-', '+').replaceAll('_', '/'))) as { sub: string }).sub
}

let proxied = false // the browser may be able to reach only BASE, so the nodes forward status requests
const names = new Map<string, string>() // member names by URL

/** Remember the members that a node lists. */
export function updateMembers({ members: listed, forwards }: Cluster): void {
  for (const { api_url, name } of listed) names.set(api_url, name)
  const urls = listed.map((member) => member.api_url)
  proxied = forwards && !urls.includes(DIRECT)
  if (urls.length && urls.join() !== members.value.join()) members.value = urls
}

/** Fetch a public report from one node. Both fields are undefined if the node does not respond. */
export async function fetchFromNode<T>(
  url: string,
  path: string,
  signal: AbortSignal,
): Promise<{ data?: T | undefined; error?: ErrorBody | undefined }> {
  try {
    const name = proxied ? names.get(url) : undefined
    const target = name ? `${BASE}${path}${path.includes('?') ? '&' : '?'}node=${encodeURIComponent(name)}` : url + path
    const { data, error } = (await (await fetch(target, { signal })).json()) as {
      data: T | null
      error: ErrorBody | null
    }
    return { data: data ?? undefined, error: error ?? undefined }
  } catch {
    return {}
  }
}

/** Fetch the cluster status from one node. Return undefined if it does not respond. */
export const fetchStatus = async (url: string, timeout_ms = 1_000): Promise<Cluster | undefined> =>
  (await fetchFromNode<Cluster>(url, '/api/cluster', AbortSignal.timeout(timeout_ms))).data

/** Discover the members and the leader from the node that served the page. */
export async function discover(): Promise<void> {
  const seen = await fetchStatus(BASE, TIMEOUT_MS)
  if (!seen) return void setTimeout(discover, IMPORT_RETRY_MS)
  updateMembers(seen)
  if (members.value.includes(DIRECT)) {
    nodes.value = members.value
    leader.value = seen.members.find((member) => member.leads)?.api_url ?? leader.value
  } else if (!proxied) nodes.value = [BASE, ...members.value] // BASE is a proxy, and may be the only URL that this browser can reach
}
