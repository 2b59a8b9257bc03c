/** The logged-in user's accounts, orders, trades and positions, and market data, kept current over the WebSocket. */
import { batch, computed, effect, signal, untracked, type ReadonlySignal, type Signal } from '@preact/signals'
import type { Account, Announcement, Instrument, Message, Order, Position, Tick, Trade, User } from './api'
import { watchBook } from './books'
import { exactPrice } from './format'
import { fetchInstruments, instrumentOf, instruments, setListed } from './instruments'
import { fetchLiveOrders } from './liveOrders'
import { preference, privateSignal, readPreference } from './storage'
import { throttled } from './throttle'
import { call, ApiError, setToken, token, user } from './session'
import { connect, connection, disconnect, listen, subscribe } from './socket'

export { instruments, updateInstruments } from './instruments'

const ORDERS_KEPT = 500 // finished orders kept in memory
const TRADES_KEPT = 500
const PAGE = 200
const SOCKET_MS = 2_000
const PAGE_MS = 10_000 // time allowed for a page to load

export const me = privateSignal<User | undefined>(undefined)
export const accounts = privateSignal<Account[]>([])
const selectedId = preference('account', '')
export const account = computed(
  () => accounts.value.find((one) => one.account_id === selectedId.value) ?? accounts.value[0],
)
export const accountId = computed(() => account.value?.account_id)
export const orders = privateSignal<ReadonlyMap<string, Order>>(new Map())
export const trades = privateSignal<Trade[]>([]) // newest first
export const positions = privateSignal<ReadonlyMap<string, Position>>(new Map())
export const mainContracts = signal<ReadonlySet<string>>(new Set()) // the id of each product's main contract
export const announcements = privateSignal<Announcement[]>([])
export const marketReady = signal(false) // the user and the instruments are loaded
export const ready = signal(false) // all the state above is loaded
export const loadError = privateSignal('') // why loading failed
export const clockSkewMs = signal(0) // this machine's clock minus the exchange's
export const loads = signal(0) // how often the state above was loaded

export const hasPermission = (...permissions: string[]): boolean =>
  permissions.some((one) => me.value?.permissions.includes(one))

/** Return the path of the contests, if the user may list them. A denied request would be audited. */
export const contestsPath = () => (hasPermission('ViewOwnAccount', 'ViewUsers') ? '/api/contests' : undefined)

/** Return a private signal that also goes back to its initial value when another account is selected. */
export function accountSignal<T>(initial: T): Signal<T> {
  const state = privateSignal(initial)
  accountId.subscribe(() => (state.value = initial))
  return state
}

export function selectAccount(account_id: string): void {
  selectedId.value = account_id
}

/** Working orders of the selected account, newest first. */
export const workingOrders: ReadonlySignal<Order[]> = computed(() =>
  [...orders.value.values()]
    .filter((one) => one.account_id === account.value?.account_id && one.qifi_status === 'ALIVE')
    .reverse(),
)

/** Open positions of the selected account. */
export const heldPositions: ReadonlySignal<Position[]> = computed(() =>
  [...positions.value.values()].filter(
    (one) => one.account_id === account.value?.account_id && one.volume_long + one.volume_short > 0,
  ),
)

// Market data

const ticks = new Map<string, Signal<Tick | undefined>>()
const watched = new Map<string, { count: number; unsubscribe: () => void }>()

/** Return the signal with an instrument's latest tick. It updates only while `watchTicks` covers the instrument. */
export function tick(instrument: string): Signal<Tick | undefined> {
  let found = ticks.get(instrument)
  if (!found) ticks.set(instrument, (found = signal<Tick | undefined>(undefined)))
  return found
}

/** Subscribe to the ticks of instruments. Return a function that unsubscribes. */
export function watchTicks(names: string[]): () => void {
  const fresh = names.filter((name) => !watched.has(name))
  const unsubscribe = fresh.length ? subscribe({ channels: ['tick'], instruments: fresh }) : () => {}
  for (const name of names) {
    const known = watched.get(name)
    if (known) known.count++
    else watched.set(name, { count: 1, unsubscribe })
  }
  return () => {
    const left = names.filter((name) => --watched.get(name)!.count === 0)
    const unsubscribers = new Set(left.map((name) => watched.get(name)!.unsubscribe))
    for (const name of left) {
      watched.delete(name)
      tick(name).value = undefined
    } // an old tick would hide newer prices
    for (const one of unsubscribers) if (![...watched.values()].some((other) => other.unsubscribe === one)) one()
  }
}

/** Fetch the main contracts, which a settlement may change. */
export async function loadMainContracts(): Promise<void> {
  const listed = await call<{ instruments: Instrument[] }>('GET', '/api/market/instruments?main=true')
  mainContracts.value = new Set(listed.instruments.map((one) => one.instrument_id))
}

/** Subscribe to an order book while its page is still loading. */
export function prefetchBook(instrument = readPreference('instrument')): void {
  if (instrument)
    setTimeout(
      watchBook(instrument, () => {}),
      PAGE_MS,
    )
}

/** Return the last price from the latest tick, or else from the instrument list. */
export const lastPrice = (instrument: string): number =>
  tick(instrument).value?.last_price ?? instruments.value.get(instrument)?.last_price ?? 0

/** Format a price with the decimals of its instrument. An average may get two more. */
export const priceIn = (instrument: string, value: number | null | undefined): string =>
  exactPrice(value, instrumentOf(instrument)?.price_tick)

/** Return a position's unrealized P&L (from the entry price) and mark-to-market P&L (from the last settlement). */
export function profit(position: Position): { float: number; day: number } {
  const terms = instruments.value.get(position.instrument_id)
  if (!terms) return { float: position.float_profit, day: position.position_profit }
  const worth =
    lastPrice(position.instrument_id) * terms.volume_multiple * (position.volume_long - position.volume_short)
  return {
    float: worth - position.open_cost_long + position.open_cost_short,
    day: worth - position.position_cost_long + position.position_cost_short,
  }
}

/** Funds of the selected account, marked to the last prices. */
export const funds = computed(() => {
  const one = account.value
  if (!one) return undefined
  const day = heldPositions.value.reduce((sum, position) => sum + profit(position).day, 0)
  const moved = day - one.position_profit
  const balance = one.balance + moved
  return {
    ...one,
    position_profit: day,
    balance,
    available: one.available + moved,
    risk: balance > 0 ? one.margin / balance : one.margin > 0 ? Infinity : 0,
  }
})

// Loading and event handling

let backlog: Message[] | undefined // messages received while the initial state is loading

let mayHaveMissed = false // the socket has not been live all the time since the last load
let isMarketStale = true // a reconnect leaves the long list of instruments to `refresh`

/**
 * Wait for the WebSocket, because it reports only what happens after it opens: an event between an earlier request and
 * that moment would be lost. If it takes too long, go on without it, and load again when it opens.
 */
async function socketOpened(): Promise<void> {
  for (const end = Date.now() + SOCKET_MS; connection.peek() === 'connecting' && Date.now() < end;)
    await new Promise((done) => setTimeout(done, 10))
  mayHaveMissed = connection.peek() !== 'live'
}

async function loadMarket(profile: Promise<User>): Promise<void> {
  const [own, listed] = await Promise.all([profile, fetchInstruments('?live=true'), loadMainContracts()])
  batch(() => {
    me.value = own
    setListed(listed)
    marketReady.value = true
  })
}

const fetchAnnouncements = () =>
  call<{ announcements: Announcement[] }>('GET', '/api/announcements?only_active=true&page_size=20')

/** Drop the announcements that have expired. No message reports that, and only the exchange's clock decides it. */
async function dropExpiredAnnouncements(): Promise<void> {
  const now_ns = (Date.now() - clockSkewMs.value) * 1e6
  const due = announcements.value.filter(({ expires_at_ns }) => expires_at_ns && expires_at_ns <= now_ns)
  if (!due.length) return
  const active = (await fetchAnnouncements()).announcements.map((one) => one.announcement_id)
  const expired = due.filter((one) => !active.includes(one.announcement_id))
  if (expired.length) announcements.value = announcements.value.filter((one) => !expired.includes(one))
}

async function load(withMarket: boolean): Promise<void> {
  backlog ??= []
  const id = user.value
  const own = (resource: string, query = '') => call<never>('GET', `/api/${resource}/${id}${query}`)
  const profile = withMarket ? call<User>('GET', '/api/auth/me') : Promise.resolve(me.peek()!)
  const market = Promise.all([withMarket && loadMarket(profile), compareClocks()])
  await Promise.race([market.then(() => new Promise(() => {})), socketOpened()]) // a failed `market` ends the wait too
  // A risk manager may list no trades, and a settlement clerk no orders either.
  const { permissions } = await profile
  const mayList = (rows: string) => permissions.includes(`ViewOwn${rows}`) || permissions.includes(`ViewAll${rows}`)
  const [
    { accounts: found },
    { positions: openPositions },
    { orders: recent },
    working,
    { trades: done },
    { announcements: published },
  ] = await Promise.all([
    call<{ accounts: Account[] }>('GET', `/api/user/${id}/accounts`),
    own('position') as Promise<{ positions: Position[] }>,
    mayList('Orders') ? (own('order/user', `?page_size=${PAGE}`) as Promise<{ orders: Order[] }>) : { orders: [] },
    mayList('Orders') ? fetchLiveOrders(id) : [],
    mayList('Trades') ? (own('trades/user', `?page_size=${PAGE}`) as Promise<{ trades: Trade[] }>) : { trades: [] },
    fetchAnnouncements(),
    market,
  ])
  const buffered = backlog
  backlog = undefined
  if (user.value !== id) return // the user has logged out meanwhile
  batch(() => {
    accounts.value = found
    positions.value = new Map(openPositions.map((one) => [key(one), one]))
    orders.value = new Map(
      [...working, ...recent]
        .sort((a, b) => a.update_time_ns - b.update_time_ns || a.insert_time_ns - b.insert_time_ns)
        .map((one) => [one.order_id, one]),
    )
    trades.value = done
    announcements.value = published
    ready.value = true
    buffered?.forEach(apply)
    loads.value++
  })
}

/** Load the state, retrying for as long as the exchange is unavailable. */
async function loadWithRetry(): Promise<void> {
  const withMarket = isMarketStale
  isMarketStale = false
  const id = user.value
  while (id && user.value === id) {
    try {
      await load(withMarket || !marketReady.peek())
      loadError.value = ''
      return
    } catch (error) {
      if (user.value !== id) return
      if (error instanceof ApiError && error.body.name === 'SECOND_FACTOR_MISSING') {
        me.value = await call<User>('GET', '/api/auth/me')
        return
      }
      loadError.value = (error as Error).message
      await new Promise((done) => setTimeout(done, RETRY_MS))
    }
  }
}

const key = (one: { account_id: string; instrument_id: string }) => `${one.account_id} ${one.instrument_id}`

let lastLoad = Promise.resolve()
let isLoadQueued = false

/** Load the state once the current load has ended. If two overlapped, old rows could replace newer ones. */
function queueLoad(): Promise<void> {
  if (isLoadQueued) return lastLoad
  isLoadQueued = true
  const begin = () => {
    isLoadQueued = false
    return loadWithRetry()
  }
  lastLoad = lastLoad.then(begin, begin)
  return lastLoad
}

/** Reload after a change that the WebSocket does not report. */
export function reload(): Promise<void> {
  isMarketStale = true
  return queueLoad()
}

const newest = new Map<string, Tick>()
const flushTicks = throttled(() =>
  batch(() => {
    for (const [name, seen] of newest) if (watched.has(name)) tick(name).value = seen
    newest.clear()
  }),
)

function receive(message: Message): void {
  if (message.type === 'tick') {
    newest.set(message.instrument_id, message)
    flushTicks.request()
  } else if (backlog) backlog.push(message)
  else apply(message)
}

/** A trade that happens while the state loads can arrive through both REST and the socket. */
function addTrade(trade: Trade): void {
  if (trades.value.some((one) => one.trade_id === trade.trade_id && one.order_id === trade.order_id)) return
  trades.value = [trade, ...trades.value].slice(0, TRADES_KEPT)
}

function apply(message: Message): void {
  if (message.type === 'order_status') {
    const kept = new Map(orders.value)
    kept.delete(message.order_id)
    kept.set(message.order_id, message as Order)
    if (kept.size > 2 * ORDERS_KEPT)
      for (const [id, one] of kept)
        if (kept.size <= ORDERS_KEPT) break
        else if (one.qifi_status !== 'ALIVE') kept.delete(id)
    orders.value = kept
  } else if (message.type === 'trade') addTrade(message as Trade)
  else if (message.type === 'account_update') {
    const { positions: moved, ...funds } = message
    accounts.value = [...accounts.value.filter((one) => one.account_id !== message.account_id), funds as Account].sort(
      (a, b) => a.created_at_ns - b.created_at_ns,
    )
    if (moved.length)
      positions.value = new Map([
        ...positions.value,
        ...moved.map((one) => [key(one as Position), one as Position] as const),
      ])
  } else if (message.type === 'reset') void reload()
  else if (message.type === 'notice' && message.kind === 'trade_busted' && !message.replayed) void queueLoad()
  else if (message.type === 'announcement') {
    const others = announcements.value.filter((one) => one.announcement_id !== message.announcement_id)
    announcements.value = message.is_active ? [message as Announcement, ...others] : others
  }
}

const STALE_MS = 60_000
const EXPIRY_MS = 3_000
const RETRY_MS = 1_000

/** Follow the prices of the selected account's positions, so that `funds` is current on every page. */
function watchHeldInstruments(): void {
  const held = computed(() => JSON.stringify(heldPositions.value.map((one) => one.instrument_id).sort()))
  let unwatch = () => {}
  held.subscribe((names) => {
    const unwatchOld = unwatch
    unwatch = watchTicks(JSON.parse(names))
    unwatchOld() // last, so that positions which stay keep their ticks
  })
}

/** Connect and load the state on login, and clear it on logout. */
export function start(): void {
  listen(receive)
  setInterval(() => {
    if (token.value && !document.hidden) refresh().catch(() => {})
  }, STALE_MS)
  setInterval(() => {
    if (!document.hidden) dropExpiredAnnouncements().catch(() => {})
  }, EXPIRY_MS)
  effect(() => {
    // A new connection resumes the account's events, but not busts or announcements.
    if (connection.value === 'lost' || connection.value === 'elsewhere') mayHaveMissed = true
  })
  watchHeldInstruments()
  const seesOrders = computed(() => hasPermission('ViewOwnOrders', 'ViewAllOrders')) // a denied request would be audited
  effect(() => (seesOrders.value ? untracked(() => subscribe({ channels: ['conditional'] })) : undefined))
  let unsubscribe = () => {}
  effect(() => {
    const known = token.value
    untracked(() => {
      if (!known) {
        disconnect()
        ready.value = marketReady.value = false
        backlog = undefined
        return
      }
      connect()
      unsubscribe()
      unsubscribe = subscribe({ channels: ['announcements', 'notices'] }, () => {
        if (mayHaveMissed) void queueLoad()
      })
      void reload()
    })
  })
}

/** Refresh the clock skew and the instruments, and renew the token before it expires. */
async function refresh(): Promise<void> {
  await compareClocks()
  setListed(await fetchInstruments('?live=true'))
  await loadMainContracts()
  if (me.value && me.value.expires_at - (Date.now() - clockSkewMs.value) / 1000 < 3_600) {
    setToken((await call<{ token: string }>('POST', '/api/auth/refresh')).token)
  }
}

async function compareClocks(): Promise<void> {
  const asked = Date.now()
  const { time_ns } = await call<{ time_ns: number }>('GET', '/api/time')
  clockSkewMs.value = (asked + Date.now()) / 2 - time_ns / 1e6
}
