import { TOKEN, exchange } from './browser'
import assert from 'node:assert/strict'
import { beforeEach, test } from 'node:test'
import { sendRows, type Row } from '../../../../api/web/src/core/batch'
import { callOnce } from '../../../../api/web/src/core/idempotency'
import { Declined } from '../../../../api/web/src/core/questions'
import { pay } from '../../../../api/web/src/core/payments'
import { UnknownOutcome, clearToken, setToken } from '../../../../api/web/src/core/session'
import { orders } from '../../../../api/web/src/core/state'
import { closePosition, submit, type Terms } from '../../../../api/web/src/core/trading'
import { storeAttempt, storedAttempts } from '../../../../api/web/src/core/unanswered'
import { t } from '../../../../api/web/src/core/words'

const BUY: Terms = { instrument_id: 'SHFE.cu2701', direction: 'BUY', offset: 'OPEN', volume: 1, price: 70_000 }
const executed = new Set<string>() // the keys that the exchange has seen
const workingFetch = fetch
let now_ms = 1e12
let users = 0
let token = TOKEN
let questions = 0
let lastQuestion = ''
let agrees = false

Date.now = () => now_ms
globalThis.confirm = (question = '') => {
  questions++
  lastQuestion = question
  return agrees
}

function execute(_request: string, body: any): unknown {
  for (const item of body.orders ?? [body]) executed.add(item.client_order_id ?? item.request_id)
  return { results: body.orders?.map(() => ({ data: { order_id: 'O1', status: 'working' } })) }
}

/** Let the exchange execute a request, and keep its responses from the page until the page gives up. */
async function loseResponse(send: () => Promise<unknown>): Promise<void> {
  exchange.answer = (request, body) => {
    execute(request, body)
    now_ms += 11_000
    throw new Error('lost')
  }
  await assert.rejects(send, UnknownOutcome)
  exchange.answer = execute
}

const deposit = () => callOnce('/api/account/deposit', { amount: 700 })

beforeEach(() => {
  token = `header.${btoa(`{"sub":"U${++users}"}`)}.signature`
  setToken(token)
  executed.clear()
  orders.value = new Map()
  exchange.answer = execute
  questions = 0
  agrees = false
})

test('an unchanged retry of an order needs no question', async () => {
  await loseResponse(() => submit(BUY, 'A'))
  await submit(BUY, 'A')
  assert.deepEqual([executed.size, questions], [1, 0])
})

test('a retry whose price has followed the market asks first, and only once', async () => {
  await loseResponse(() => submit(BUY, 'A'))
  await assert.rejects(submit({ ...BUY, price: 70_010 }, 'A'), Declined)
  assert.equal(executed.size, 1)
  agrees = true
  await submit({ ...BUY, price: 70_010 }, 'A')
  await submit({ ...BUY, price: 70_020 }, 'A')
  assert.deepEqual([executed.size, questions], [3, 2])
})

test('a Close without a response does not claim that nothing was closed', async () => {
  const position = { account_id: 'A', instrument_id: 'DCE.m2701', exchange_id: 'DCE', volume_long: 2 }
  const free = { volume_long_frozen: 0, volume_long_frozen_today: 0, volume_long_frozen_his: 0 }
  exchange.answer = () => {
    now_ms += 11_000
    throw new Error('lost')
  }
  await assert.rejects(closePosition({ ...position, ...free } as any, 'long', 2), /closed 0–2 of 2 lots/)
})

test('an unanswered order does not hold up another side, contract or account', async () => {
  await loseResponse(() => submit(BUY, 'A'))
  await submit({ ...BUY, direction: 'SELL' }, 'A')
  await submit({ ...BUY, instrument_id: 'DCE.m2701' }, 'A')
  await submit(BUY, 'B')
  assert.deepEqual([executed.size, questions], [4, 0])
})

test('quick clicks on the ladder need no question', async () => {
  await Promise.all([submit(BUY, 'A'), submit({ ...BUY, price: 69_990 }, 'A')])
  assert.deepEqual([executed.size, questions], [2, 0])
})

test('once the page lists an unanswered order, the same terms can be a second order', async () => {
  await loseResponse(() => submit(BUY, 'A'))
  orders.value = new Map([['O1', { client_order_id: [...executed][0] } as any]])
  await assert.rejects(submit(BUY, 'A'), Declined)
  agrees = true
  await submit(BUY, 'A')
  await submit(BUY, 'A')
  assert.deepEqual([executed.size, questions], [3, 2])
})

test('a payment that is answered while the token is renewed does not swallow the next one', async () => {
  const first = deposit()
  setToken(`${token}-renewed`)
  await first
  await deposit()
  assert.equal(executed.size, 2)
})

test('a clock that was set back does not make an old payment recent', async () => {
  await loseResponse(deposit)
  now_ms -= 3_600_000
  await assert.rejects(deposit, Declined)
})

test('a retry leaves the record of the same payment that another tab has sent since', async () => {
  await loseResponse(deposit)
  storeAttempt({ ...storedAttempts()[0]!, key: 'other tab' })
  await deposit()
  assert.deepEqual(storedAttempts().map(({ key }) => key), ['other tab'])
})

test('a batch keeps its keys if its retry after a logout is rate limited', async () => {
  const rows: Row[] = [{ line: 1, terms: BUY, key: '', state: 'ready', note: '', margin: 0, fee: 0 }]
  const send = () => sendRows('A', rows, () => {})
  const error = { code: 7100, name: 'RATE_LIMITED', message: 'wait', outcome: 'not_executed', retry: 'after_ms' }
  const limited = async () => Response.json({ success: false, error: { ...error, details: { retry_after_ms: 60_000 } } })
  globalThis.fetch = async (...request) => {
    await (await workingFetch(...request)).json()
    clearToken(true) // so the page never learns that the response is missing
    throw new Error('lost')
  }
  await assert.rejects(send)
  setToken(token)
  globalThis.fetch = limited
  await assert.rejects(send)
  globalThis.fetch = workingFetch
  await send()
  assert.equal(executed.size, 1)
})

test('a payment keeps its key if the logout interrupts it', async () => {
  const first = deposit()
  clearToken(true)
  await assert.rejects(first)
  setToken(token)
  await deposit()
  assert.equal(executed.size, 1)
})

const PAYMENT = { account_id: 'A', transaction_type: 'deposit', amount: 700 }
const payAgain = () => pay('/api/account/deposit', { account_id: 'A', amount: 700 }, { account_id: 'A', credit: 700 })

/** Answer for an account that has one equal payment. The responses to writes are lost while `lost` says so. */
function serveBookedPayment(state_time_ns: number, lost = () => false): void {
  let log_index = 7
  exchange.answer = (request, body, query) => {
    if (request === 'GET /api/time') return { time_ns: 1.8e18, state_time_ns }
    const records = Number(query.get('start_ns')) <= state_time_ns ? [{ ...PAYMENT, log_index, time_ns: state_time_ns }] : []
    if (request.startsWith('GET')) return { records }
    execute(request, body)
    if (!lost()) {
      log_index++ // the list now shows this payment
      return {}
    }
    now_ms += 11_000
    throw new Error('lost')
  }
}

test('an equal payment is found while the clock follows an old recording', async () => {
  serveBookedPayment(1.6e18)
  await assert.rejects(payAgain, Declined)
})

test('a question about an earlier payment does not take the key from one that is still under way', async () => {
  let isLost = true
  serveBookedPayment(1.8e18, () => isLost)
  agrees = true
  await assert.rejects(payAgain, UnknownOutcome)
  isLost = false
  await payAgain()
  assert.equal(executed.size, 1)
  await payAgain()
  assert.equal(executed.size, 2)
})

const callsPaymentOwn = () => lastQuestion.includes(t('probablyOwnPayment', '').trim())

for (const [hours, isOwn] of [[23, true], [25, false]] as const)
  test(`an attempt ${hours} hours ago ${isOwn ? 'may' : 'cannot'} be the payment in the question`, async () => {
    await loseResponse(() => callOnce('/api/account/deposit', { account_id: 'A', amount: 700 }))
    now_ms += hours * 3_600_000
    serveBookedPayment(1.8e18)
    await assert.rejects(payAgain, Declined)
    assert.equal(callsPaymentOwn(), isOwn)
  })

test('an unanswered attempt that a confirmed one has replaced is not mentioned again', async () => {
  let isLost = true
  serveBookedPayment(1.8e18, () => isLost)
  agrees = true
  await assert.rejects(payAgain, UnknownOutcome)
  isLost = false
  now_ms += 3_600_000
  await payAgain()
  await payAgain()
  assert.equal(callsPaymentOwn(), false)
})

test("a payment has the index of the leader's list as its condition", async () => {
  const conditions: unknown[] = []
  exchange.answer = (request, body) => {
    if (request.startsWith('GET')) return { state_time_ns: 1.8e18, records: [], applied_index: 12 }
    conditions.push(body.unless_equal_after)
    return {}
  }
  await payAgain()
  assert.deepEqual(conditions, [12])
})
