import { exchange } from './browser'
import assert from 'node:assert/strict'
import { beforeEach, test } from 'node:test'
import { previewRows, sendRows, statusOf, summaryOf } from '../../../../api/web/src/core/batch'
import { exactPrice } from '../../../../api/web/src/core/format'
import { toasts } from '../../../../api/web/src/core/notifications'
import { lastResult, runAction } from '../../../../api/web/src/core/results'
import { accounts, orders, selectAccount } from '../../../../api/web/src/core/state'
import { csv } from '../../../../api/web/src/core/tables'

const TABLE: any = [{ line: 2, instrument_id: 'SHFE.cu2701', direction: 'BUY', offset: 'OPEN', volume: 1, price: 69_000 }]
const DRY_RUN = { margin: 100, commission: 1, available: 1_000, max_volume: 9 }

beforeEach(() => {
  accounts.value = [{ account_id: 'A' }, { account_id: 'B' }] as any
  selectAccount('A')
})

test('a result goes with its account, and a late one names it in a toast', async () => {
  await runAction(async () => 'first')
  assert.equal(lastResult.value.text, 'first')
  selectAccount('B')
  assert.equal(lastResult.value.text, '')
  await runAction(async () => (selectAccount('A'), 'second'))
  assert.equal(lastResult.value.text, '')
  assert.equal(toasts.value.at(-1)!.text[1], 'B · second')
})

test('Batch shows what has become of a row whose response was lost', async (context) => {
  const preview = () => previewRows('A', TABLE)
  exchange.answer = () => DRY_RUN
  assert.match(summaryOf('A', await preview()), /Nothing has been sent yet/)
  let client_order_id = ''
  context.mock.timers.enable({ apis: ['Date'] })
  exchange.answer = (_request, body) => {
    if (!body.orders) return DRY_RUN
    client_order_id = body.orders[0].client_order_id
    context.mock.timers.tick(11_000)
    throw new Error('lost')
  }
  await assert.rejects(sendRows('A', await preview(), () => {}))
  assert.match(summaryOf('A', await preview()), /1 row, margin 100.00. An earlier attempt got no response[^.]*\.$/i)

  const order = { ...TABLE[0], order_id: 'O1', client_order_id, filled_volume: 0 }
  orders.value = new Map([['O1', { ...order, status: 'Accepted' }]])
  const rows = await preview()
  assert.match(summaryOf('A', rows), /^0 rows.* Left out as sent or rejected: 1 row\.$/)
  assert.equal(statusOf(rows[0]), 'Sent: O1 working 0/1')
  orders.value = new Map([['O1', { ...order, status: 'Cancelled' }]])
  assert.equal(statusOf(rows[0]), 'Sent: O1 cancelled 0/1')

  sessionStorage.clear() // as a logout does
  assert.match(summaryOf('A', await preview()), /An earlier attempt got no response/)
})

test('an average price keeps two more decimals than its tick', () => {
  const shown = [exactPrice(70_000, 10), exactPrice(209_990 / 3, 10), exactPrice(516.4, 0.02), exactPrice(516.405, 0.02)]
  assert.deepEqual([...shown, exactPrice(null)], ['70000', '69996.67', '516.40', '516.405', '–'])
})

test('a CSV file keeps the digits of a long decimal', () => {
  assert.equal(csv([['-12345678901234.5678']]), '"=""-12345678901234.5678"""')
})
