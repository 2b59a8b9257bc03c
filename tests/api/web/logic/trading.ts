import { TOKEN, exchange, Socket, writes } from './browser'
import assert from 'node:assert/strict'
import { beforeEach, test } from 'node:test'
import { pendingConditionals, protectPosition } from '../../../../api/web/src/core/conditionals'
import { actionOf, isTyping, oneKeyOrders, rebind } from '../../../../api/web/src/core/keys'
import { fetchLiveOrders } from '../../../../api/web/src/core/liveOrders'
import { notifications, toasts } from '../../../../api/web/src/core/notifications'
import { startReports } from '../../../../api/web/src/core/reports'
import { token } from '../../../../api/web/src/core/session'
import { connect } from '../../../../api/web/src/core/socket'
import { accounts, clockSkewMs, instruments, orders, positions, ready, start, trades } from '../../../../api/web/src/core/state'
import { fixedPrice, parts, plan, send, volume } from '../../../../api/web/src/core/ticket'
import { closeAll } from '../../../../api/web/src/core/trading'

const COPPER: any = { instrument_id: 'SHFE.cu2701', exchange_id: 'SHFE', price_tick: 10 }
const OWN = { ...COPPER, account_id: 'A' }
const long = (lots: number): any => ({
  ...OWN,
  volume_long: lots,
  volume_long_today: lots,
  volume_long_his: 0,
  volume_long_frozen: 0,
  volume_long_frozen_today: 0,
  volume_short: 0,
})
const hold = (lots: number) => (positions.value = new Map([['A', long(lots)]]))
const work = (order: object) =>
  (orders.value = new Map([['O1', { ...OWN, order_id: 'O1', qifi_status: 'ALIVE', ...order }]]))
const stop = (id: string, more: object = {}): any => ({
  ...OWN,
  conditional_order_id: id,
  condition_type: 'STOP_LOSS',
  direction: 'SELL',
  offset: 'CLOSEANY',
  ...more,
})
const key = (key: string): any => ({ key, target: { closest: () => null } })

beforeEach(() => {
  writes.length = 0
  accounts.value = [OWN]
  instruments.value = new Map([[COPPER.instrument_id, COPPER]])
  orders.value = new Map()
})

test('no key sends an order until one-key orders are on, and a logout turns them off', () => {
  rebind('buy', 'F2')
  const actions = () => ['F2', 's', 'p', 'n', ' ', 'ArrowUp'].map((one) => actionOf(key(one)))
  assert.deepEqual(actions(), [undefined, undefined, undefined, undefined, undefined, 'up'])
  assert.ok([...'sc2702'].every((one) => isTyping(key(one))))
  token.value = TOKEN
  oneKeyOrders.value = true
  assert.equal(actionOf(key('F2')), undefined) // the user does not get the guest's keys
  rebind('buy', 'F2')
  assert.deepEqual(actions(), ['buy', 'sell', 'priceMode', 'notifications', 'centre', 'up'])
  token.value = null
  assert.equal(oneKeyOrders.value, false)
})

test('Auto does not open the other side while working orders hold the position', () => {
  positions.value = new Map([['A', { ...long(2), volume_long_frozen: 2, volume_long_frozen_today: 2 }]])
  volume.value = 1
  fixedPrice.value = 70_000
  assert.deepEqual(
    parts(COPPER, 'SELL').map((one) => one.offset.slice(0, 5)),
    ['CLOSE'],
  )
  assert.throws(() => plan(COPPER, 'SELL'), /already closing 2 lots/)
  assert.equal(plan(COPPER, 'SELL', 'OPEN')[0].offset, 'OPEN')
})

for (const [held, expected] of [
  [3, ['O1', 'DELETE C2']],
  [5, ['O1', 2]],
] as const)
  test(`a new stop for ${held} lots replaces that of a partly filled order too`, async () => {
    hold(held)
    work({ direction: 'BUY', offset: 'OPEN' })
    pendingConditionals.value = [
      stop('C1', { bracket_id: 'C1', entry_order_id: 'O1', volume: 3 }),
      stop('C2', { bracket_id: 'C2', volume: 1 }),
    ]
    exchange.answer = (_, body) => ({ legs: [{ bracket_id: writes.length, volume: body?.volume ?? 3 }] })
    await assert.rejects(protectPosition(long(held), 'long', 2, { stop_loss: 69_500 }), /at least 3/)
    await protectPosition(long(held), 'long', held, { stop_loss: 69_500 })
    assert.deepEqual(
      writes.map(([request, body]) => (body ? (body.order_id ?? body.volume) : request.replace(/\/.*\//, ''))),
      expected,
    )
    assert.ok(writes.every(([, body]) => !body || (body.replace && body.stop_loss === 69_500)))
  })

for (const buyers of [true, false])
  test(`Close all cancels opening conditional orders first, and ${buyers ? 'stops last' : 'keeps a needed stop'}`, async () => {
    hold(2)
    let lots = 2
    exchange.answer = (request, _body, query) => {
      if (query.has('dry_run')) return {}
      if (request.includes('/list'))
        return { orders: [stop('entry', { offset: 'OPEN', direction: 'BUY' }), stop('exit')] }
      if (request.includes('/position/')) return { positions: [long(lots)] }
      if (request.includes('/submit') && buyers) lots = 0
      return { count: 0, filled_volume: 2 - lots, volume_left: lots, cancel_reason: 'no_opposite' }
    }
    const result = await closeAll().catch((error) => error.message)
    assert.deepEqual(
      writes.map(([request]) => request.split('/').at(-1)),
      ['entry', 'cancel-all', 'submit', ...(buyers ? ['exit'] : [])],
    )
    assert.match(result, /Cancelled 1 conditional opening order\n/)
  })

test('Close all cancels conditional orders beyond the first page', async () => {
  hold(2)
  const pending = Array.from({ length: 201 }, (_, i) => stop(`C${i}`, { offset: 'OPEN' }))
  exchange.answer = (_request, _body, query) => {
    const page = Number(query.get('page') ?? 1)
    return { orders: pending.slice((page - 1) * 200, page * 200), positions: [], count: 0 }
  }
  assert.match(await closeAll(), /Cancelled 201 conditional opening orders/)
})

test('the steps of a liquidation make one notification', () => {
  startReports()
  connect()
  const step = (order_id: string, filled_volume: number, average_price: number | null) => {
    const order = {
      ...OWN,
      order_id,
      direction: 'SELL',
      volume: 22,
      filled_volume,
      average_price,
      source: 'liquidation',
    }
    Socket.newest.onmessage({ data: JSON.stringify({ type: 'order_status', ...order, cancel_reason: 'liquidation' }) })
  }
  for (let i = 0; i < 18; i++) step(`O${i}`, 0, null)
  step('O20', 1, 70_000)
  step('O20', 2, 70_000)
  step('O21', 1, 69_990)
  assert.deepEqual(
    notifications.value.map((one) => one.text[1]),
    ['Liquidation · Sell to close SHFE.cu2701: 3 lots @ 69996.67'],
  )
})

function receiveNotice(kind: string, time_ms: number, replayed: boolean) {
  const notice = { ...OWN, kind, notice_id: kind + time_ms, time_ns: time_ms * 1e6, message: kind, message_zh: kind, replayed }
  Socket.newest.onmessage({ data: JSON.stringify({ type: 'notice', ...notice }) })
}
const toasted = () => toasts.value.map((one) => one.text[1])

test('on a slow load, an old notice keeps its time and only a new one has a toast', (context) => {
  context.mock.timers.enable({ apis: ['setTimeout', 'Date'], now: 9_000_000 })
  notifications.value = toasts.value = []
  receiveNotice('liquidation_started', 1_000, true)
  receiveNotice('cash_adjusted', 2_000, false)
  clockSkewMs.value = 500
  ready.value = true
  assert.deepEqual(notifications.value.map((one) => one.time_ms), [9_000_000, 1_500])
  assert.deepEqual(toasted(), ['cash_adjusted'])
})

test('a page that has just missed a liquidation shows only its end', () => {
  toasts.value = []
  ready.value = true
  for (const kind of ['liquidation_started', 'liquidation_ended']) receiveNotice(kind, Date.now(), true)
  assert.deepEqual(toasted(), ['liquidation_ended'])
})

test('a trade that arrives through both REST and the socket is listed once', () => {
  token.value = ''
  start()
  connect()
  const bought: any = { ...OWN, type: 'trade', trade_id: 'T1', order_id: 'O1', direction: 'BUY' }
  const others = [
    { ...bought, order_id: 'O2', direction: 'SELL' }, // the other side of the same trade
    { ...bought, trade_id: 'T2' },
    { ...bought, order_id: 'O3', instrument_id: 'DCE.m2701' }, // each exchange numbers its own trades
  ]
  trades.value = [bought]
  for (const trade of [bought, ...others]) Socket.newest.onmessage({ data: JSON.stringify(trade) })
  assert.deepEqual(trades.value.toReversed(), [bought, ...others])
})

test('an order does not wait for a dry run that gets no answer', async (context) => {
  context.mock.timers.enable({ apis: ['setTimeout'] })
  exchange.answer = (_request, _body, query) => {
    if (query.has('dry_run')) throw new Error('no answer')
    return { order_id: 'O1', status: 'Submitted', filled_volume: 0 }
  }
  positions.value = new Map()
  fixedPrice.value = 70_000
  volume.value = 1
  void send(COPPER, 'BUY')
  for (let elapsed_ms = 0; elapsed_ms < 3_000; elapsed_ms += 100) {
    await new Promise(setImmediate)
    context.mock.timers.tick(100)
  }
  assert.equal(writes.filter(([, body]) => body.client_order_id).length, 1)
})

test('no live order is skipped if more than a page of others ends between two requests', async () => {
  let live = Array.from({ length: 900 }, (_, number) => ({ order_id: `O${number}` }))
  exchange.answer = (_request, _body, query) => {
    const size = Number(query.get('page_size'))
    const first = (Number(query.get('page')) - 1) * size
    if (first > 450 && live.length === 900) live = live.slice(450)
    return { orders: live.slice(first, first + size), total: live.length }
  }
  assert.deepEqual((await fetchLiveOrders('U1')).slice(450), live)
})
