import { exchange, Rejection, writes } from './browser'
import assert from 'node:assert/strict'
import { beforeEach, test } from 'node:test'
import { connection } from '../../../../api/web/src/core/socket'
import { accounts, instruments, orders, positions, tick } from '../../../../api/web/src/core/state'
import { bracketTicks, fixedPrice, send, volume } from '../../../../api/web/src/core/ticket'
import { closeAll, closePosition, reversePosition } from '../../../../api/web/src/core/trading'
import { triggerQuestion } from '../../../../api/web/src/core/triggers'

const [COPPER, MEAL] = ['SHFE.cu2701', 'DCE.m2701']
const TERMS: any = { instrument_id: COPPER, price_tick: 10, last_price: 70_040, lower_limit: 63_000, upper_limit: 77_000 }
const long = (instrument_id: string, volume_long_frozen = 2): any => ({
  account_id: 'A',
  instrument_id,
  volume_long: 2,
  volume_long_frozen,
  volume_short: 0,
})
const working = (order_id: string, instrument_id: string, offset: string): [string, any] => [
  order_id,
  { account_id: 'A', order_id, instrument_id, offset, direction: 'SELL', qifi_status: 'ALIVE' },
]
const sent = () => writes.map(([request, body]) => body?.order_id ?? request.split('/').at(-1))
let questions: string[] = []

/** Hold two lots of each instrument, which a working order is closing. The exchange takes no orders in `halted`. */
function hold(held: string[], halted: string[], filled_volume = 2): void {
  positions.value = new Map(held.map((id) => [id, long(id)]))
  orders.value = new Map([...held.map((id) => working(`close ${id}`, id, 'CLOSE')), working('open', COPPER, 'OPEN')])
  exchange.answer = (request, body, query) => {
    if (halted.includes(body?.instrument_id)) return new Rejection('INSTRUMENT_NOT_TRADING', 'trading is halted')
    if (query.has('dry_run')) return new Rejection('INSUFFICIENT_POSITION', 'no free lots')
    if (request.endsWith('/cancel')) return { volume_left: 2 }
    if (request.endsWith('/submit')) return { filled_volume, volume_left: 2 - filled_volume, cancel_reason: 'no_opposite' }
    return { orders: [], positions: held.map((id) => long(id, halted.includes(id) ? 2 : 0)) }
  }
}

beforeEach(() => {
  writes.length = 0
  questions = []
  globalThis.confirm = (question = '') => !questions.push(question)
  accounts.value = [{ account_id: 'A' } as any]
  instruments.value = new Map([[COPPER, TERMS]])
  connection.value = 'live'
  tick(COPPER).value = undefined
})

for (const [name, click] of Object.entries({
  Close: () => closePosition(long(COPPER), 'long', 2),
  Reverse: () => reversePosition(long(COPPER), 'long', 2),
  'Close all': closeAll,
})) {
  test(`${name} changes nothing during a halt`, async () => {
    hold([COPPER], [COPPER])
    await assert.rejects(click, { message: `${COPPER}: closed 0 of 2 lots (trading is halted)` })
    assert.deepEqual(sent(), [])
  })

  test(`${name} changes nothing without a buyer`, async () => {
    hold([COPPER], [])
    tick(COPPER).value = { bid_price: null } as any
    await assert.rejects(click, { message: `${COPPER}: closed 0 of 2 lots (no liquidity)` })
    assert.deepEqual(sent(), [])
  })
}

test('Close says what it has cancelled, whether or not it fills', async () => {
  hold([COPPER], [])
  assert.equal(await closePosition(long(COPPER), 'long', 2), `Cancelled 1 order\n${COPPER}: closed 2 of 2 lots`)
  hold([COPPER], [], 0)
  await assert.rejects(closePosition(long(COPPER), 'long', 2), /Cancelled 1 order\n.*closed 0 of 2 lots/)
})

test('Close all keeps the closing order of a position that it cannot close', async () => {
  hold([COPPER, MEAL], [MEAL])
  await assert.rejects(closeAll, /cu2701: closed 2 of 2 lots\n.*m2701: closed 0 of 2 lots \(trading is halted\)/)
  assert.deepEqual(sent(), ['open', `close ${COPPER}`, 'submit'])
})

for (const exit of ['stop_loss', 'take_profit'] as const)
  test(`a price in the ticks of ${exit} sends neither the close nor the open`, async () => {
    hold([COPPER], [])
    positions.value = new Map([[COPPER, { ...long(COPPER, 0), volume_short: 2, volume_short_frozen: 0 }]])
    fixedPrice.value = 70_040
    volume.value = 3
    bracketTicks[exit].value = 70_200
    await send(TERMS, 'SELL')
    await send(TERMS, 'BUY') // one of the two exits is below zero, and is refused without a question
    bracketTicks[exit].value = undefined
    assert.deepEqual(sent(), [])
    assert.equal(questions.length, 1)
    assert.match(questions[0], /trigger price 772040 is far from the last price 70040/)
  })

test('only a trigger beyond the price limits gets a question, or without limits a very distant one', () => {
  const asks = (terms: any, triggers: number[]) => triggers.map((one) => Boolean(triggerQuestion(terms, [one])))
  assert.deepEqual(asks(TERMS, [20, 62_990, 63_000, 77_000, 77_010]), [true, true, false, false, true])
  const unlimited = { ...TERMS, lower_limit: null, upper_limit: null }
  assert.deepEqual(asks(unlimited, [20, 60_000, 80_000, 772_040]), [true, false, false, true])
})
