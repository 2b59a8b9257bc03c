/** WebSocket connection to the leader: authentication, subscriptions, resumption and failover. */
import { signal } from '@preact/signals'
import type { Message, Reply, Subscription } from './api'
import { SHORT_SILENCE_MS, isAnotherExchange, type Target } from './failover'
import { clearToken, identity, leader, nextNode, noteIdentity, term, token, visiting, whenReplaced } from './session'

export const connection = signal<'connecting' | 'live' | 'lost' | 'elsewhere'>('connecting')

const listeners = new Set<(message: Message) => void>()
const subscriptions = new Map<Subscription, { id: number; answered?: () => void }>()
let lastSubscriptionId = 0
let socket: WebSocket | undefined
let lastEventSeq: number | undefined // last event_seq received
let eventsIdentity = '' // of the exchange that lastEventSeq belongs to
let tries = 0
const NO_SUCH_EVENT = 2 ** 53 // every node answers this resume_from with a reset
const SILENCE_MS = 10_000 // a connection is dead after this long: the wait before a ping, plus the wait for its pong
const IDLE_PING_MAX_MS = SILENCE_MS / 4
const PONG_MIN_MS = 1_000 // the wait for a pong if the ping was late, as after sleep
const RESUBSCRIBE_MS = 1_000
const CHECK_MS = 100

/** Pass every message to the listener. Return a function that removes it. */
export function listen(listener: (message: Message) => void): () => void {
  listeners.add(listener)
  return () => listeners.delete(listener)
}

function send(message: object): void {
  if (connection.value === 'live' && socket?.readyState === WebSocket.OPEN) socket.send(JSON.stringify(message))
}

/**
 * Subscribe, and resubscribe after every reconnect. Return a function that unsubscribes.
 *
 * A channel reports only what happens after the node has answered. `answered` runs at each such moment, so whatever it
 * reads over REST joins the channel's messages without a gap.
 */
export function subscribe(subscription: Subscription, answered?: () => void): () => void {
  const id = ++lastSubscriptionId
  subscriptions.set(subscription, { id, answered })
  send({ type: 'subscribe', id, ...subscription })
  return () => {
    subscriptions.delete(subscription)
    const others = [...subscriptions.keys()].filter((other) =>
      other.channels.some((channel) => subscription.channels.includes(channel)),
    )
    const instruments = subscription.instruments?.filter(
      (one) => !others.some((other) => other.instruments?.includes(one)),
    )
    if (subscription.instruments ? instruments?.length : !others.length)
      send({ type: 'unsubscribe', channels: subscription.channels, instruments })
  }
}

let target: Target // the node of the current socket
let lastMessageAt = 0
let idlePingMs = IDLE_PING_MAX_MS
let awaitedSince: number | undefined // time of the unanswered ping or handshake
let stopAsking: (() => void) | undefined // set while another node is being asked who leads
let shortHandshakesMs: number[] = [] // the time limits of the next handshakes
let handshakeMs = Infinity

function endSilence(): void {
  stopAsking?.()
  stopAsking = undefined
  awaitedSince = undefined
}

function noteLeader(message: { term?: number; idle_ping_ms?: number; exchange_identity?: string }): void {
  if (!message.term) return
  noteIdentity(message.exchange_identity)
  term.value = message.term
  target = { ...target, term: message.term, isTermCurrent: true, identity: identity.value }
  idlePingMs = Math.min(message.idle_ping_ms!, IDLE_PING_MAX_MS)
}

export function connect(): void {
  socket?.close() // after a change of token; two sockets would report every trade twice
  const [previous, isPublic] = [socket, !token.value]
  const current = (socket = new WebSocket(`${leader.value.replace('http', 'ws')}/ws${isPublic ? '/public' : ''}`))
  previous?.close()
  if (connection.peek() === 'live') connection.value = 'connecting'
  target = { url: leader.value, term: term.value, isTermCurrent: term.value > 0, identity: identity.value }
  idlePingMs = IDLE_PING_MAX_MS
  handshakeMs = shortHandshakesMs.pop() ?? Infinity
  endSilence()
  lastMessageAt = awaitedSince = Date.now()
  current.onopen = isPublic
    ? () => {
        goLive()
        send({ type: 'ping' }) // its pong has the term
      }
    : () =>
        current.send(
          JSON.stringify({
            type: 'auth',
            token: token.value,
            ...(lastEventSeq === undefined ? {} : { resume_from: lastEventSeq }),
          }),
        )
  current.onmessage = ({ data }: MessageEvent<string>) => {
    lastMessageAt = Date.now()
    endSilence()
    for (const message of [JSON.parse(data)].flat() as (Message | Reply)[]) dispatch(message)
  }
  current.onclose = ({ code }) => {
    if (current !== socket) return
    endSilence()
    connection.value = 'lost'
    if (isPublic && visiting.value && code !== 4401) {
      nextNode(target.url)
      return reconnectLater()
    }
    if (!token.value) return
    if (code === 4401 || code === 4403) return clearToken()
    if (code === 4400) return // the token has a restricted scope; its replacement triggers a new connection
    if (code === 4409) return void (connection.value = 'elsewhere')
    if (code !== 4421) nextNode(target.url)
    reconnectLater()
  }
}

let timer: ReturnType<typeof setTimeout> | undefined

function reconnectLater(): void {
  clearTimeout(timer)
  timer = setTimeout(connect, Math.min(1_000, 50 * ++tries))
}

/** Reconnect now. The browser would wait up to a minute for a silent peer's close frame. */
function reconnectNow(): void {
  const stale = socket
  if (!stale || !(token.value || visiting.value)) return
  socket = undefined
  stale.close()
  endSilence()
  connection.value = 'lost'
  nextNode(target.url)
  clearTimeout(timer)
  connect() // in a hidden tab, a timer that another timer starts may wait for a minute
}

/** A load balancer may choose the silent node again. With many sockets, the ping interval and these limits are long. */
function leaveSilentNode(): void {
  if (leader.value === target.url) shortHandshakesMs = [idlePingMs, idlePingMs]
  reconnectNow()
}

/**
 * Ping a quiet socket to detect a dead leader or connection, for example after a laptop wakes from sleep.
 *
 * Only an unanswered ping counts as silence, because a hidden tab may run this check just once a minute.
 */
export function startHeartbeat(): void {
  setInterval(() => {
    if (connection.value === 'elsewhere') return
    const now = Date.now()
    const isLive = connection.value === 'live'
    const isUnanswered = awaitedSince !== undefined && now - awaitedSince > PONG_MIN_MS
    const isPongOverdue = isUnanswered && now - lastMessageAt > SILENCE_MS
    const isHandshakeOverdue = !isLive && now - lastMessageAt > SILENCE_MS / 2
    if (isPongOverdue || isHandshakeOverdue) reconnectNow()
    else if (now - lastMessageAt > handshakeMs && socket?.readyState === WebSocket.CONNECTING) reconnectNow()
    else if (awaitedSince !== undefined) {
      if (now - awaitedSince >= SHORT_SILENCE_MS) stopAsking ??= whenReplaced(target, leaveSilentNode)
    } else if (isLive && now - lastMessageAt >= idlePingMs) {
      awaitedSince = now
      send({ type: 'ping' })
    }
  }, CHECK_MS)
}

addEventListener('offline', reconnectNow)
addEventListener('online', () => {
  if (connection.value !== 'live') reconnectNow()
})

export function disconnect(): void {
  const current = socket
  socket = lastEventSeq = undefined
  current?.close()
  endSilence()
  connection.value = 'connecting'
}

function goLive(): void {
  connection.value = 'live'
  tries = 0
  shortHandshakesMs = []
  for (const [subscription, { id }] of subscriptions) send({ type: 'subscribe', id, ...subscription })
}

/** A node limits the rate of subscriptions, which all of a user's tabs repeat after a failover. */
function resubscribeLater(subscription: Subscription, id: number): void {
  const refusing = socket
  setTimeout(() => {
    if (socket === refusing && subscriptions.has(subscription)) send({ type: 'subscribe', id, ...subscription })
  }, RESUBSCRIBE_MS)
}

function dispatch(message: Message | Reply): void {
  if (message.type === 'auth_response') {
    if (!message.success) return
    const isNumberForeign = lastEventSeq !== undefined && isAnotherExchange(eventsIdentity, message.exchange_identity)
    eventsIdentity = message.exchange_identity || eventsIdentity
    if (isNumberForeign) {
      lastEventSeq = NO_SUCH_EVENT
      return connect()
    }
    lastEventSeq ??= message.event_seq ?? undefined
    noteLeader(message)
    goLive()
  } else if (message.type === 'pong') {
    noteLeader(message)
  } else if (message.type === 'leader_change') {
    if (message.leader?.url) leader.value = message.leader.url
  } else if (message.type === 'subscribe_response' || message.type === 'error') {
    for (const [subscription, { id, answered }] of subscriptions) {
      if (id !== message.id) continue
      if (message.error?.retry === 'after_ms') resubscribeLater(subscription, id)
      else answered?.()
    }
  } else {
    if ('event_seq' in message) lastEventSeq = message.event_seq
    for (const listener of listeners) listener(message as Message)
  }
}
