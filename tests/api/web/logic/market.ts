import './browser'
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { PAGE, weekly } from '../../../../api/web/src/core/bars'
import { money, percent, signed } from '../../../../api/web/src/core/format'
import { parseParameters } from '../../../../api/web/src/core/periods'
import { exchangesOf, groupName, matching, phaseName } from '../../../../api/web/src/core/products'
import { isTradable, suggested } from '../../../../api/web/src/core/watchlist'
import { language } from '../../../../api/web/src/core/words'
import { nature, withInterest } from '../../../../api/web/src/parts/Tape'

const instrument = (instrument_id: string, more: object = {}): any => ({
  instrument_id,
  name: '',
  volume: 0,
  open_interest: 0,
  ...more,
})

test('the search puts the typed code first', () => {
  const all = [
    instrument('CFFEX.IM2701'),
    instrument('DCE.m2601', { status: 'expired' }),
    instrument('DCE.m2701'),
    instrument('DCE.c2701'),
  ]
  assert.deepEqual(
    matching(all, 'm2').map((one) => one.instrument_id),
    ['DCE.m2701', 'CFFEX.IM2701', 'DCE.m2601'],
  )
})

test("a product's code or name finds its main contract first, and a contract's code finds that contract", () => {
  const names = { 'SHFE.cu': '沪铜', 'INE.bc': '国际铜', 'DCE.c': '玉米', 'DCE.cs': '玉米淀粉' }
  const all = Object.entries(names).flatMap(([product, name]) =>
    ['2701', '2702'].map((month) => instrument(product + month, { name: name + month })),
  )
  const main = new Set(Object.keys(names).map((product) => `${product}2702`))
  const first = (typed: string) => matching(all, typed, main)[0]!.instrument_id
  for (const typed of ['cu', 'shfe.cu', 'copper', '沪铜', '铜', 'cu27']) assert.equal(first(typed), 'SHFE.cu2702', typed)
  for (const typed of ['c', 'corn', '玉米']) assert.equal(first(typed), 'DCE.c2702', typed)
  assert.equal(first('cu2701'), 'SHFE.cu2701')
})

test('a product is found by its other common names', () => {
  const names = { 'SHFE.au': '沪金', 'SHFE.ag': '沪银', 'SHFE.hc': '热轧卷板', 'DCE.v': 'PVC', 'SHFE.al': '沪铝', 'SHFE.ad': '铸造铝合金' }
  const all = Object.entries(names).map(([product, name]) => instrument(`${product}2702`, { name: `${name}2702` }))
  const typed = { 黄金: 'SHFE.au', 白银: 'SHFE.ag', 白银2702: 'SHFE.ag', 热卷: 'SHFE.hc', 聚氯乙烯: 'DCE.v', aluminum: 'SHFE.al' }
  for (const [name, product] of Object.entries(typed)) assert.equal(matching(all, name)[0]?.instrument_id, `${product}2702`, name)
})

test('the watch list prefers main contracts, by turnover and not by lots', () => {
  const all = [
    instrument('DCE.m2701', { product: 'm', volume: 900, turnover: 27e6 }),
    instrument('DCE.m2705', { product: 'm', volume: 800, turnover: 24e6 }),
    instrument('SHFE.au2702', { product: 'au', volume: 50, turnover: 49e6 }),
  ]
  assert.deepEqual(suggested(all, new Set(['DCE.m2705', 'SHFE.au2702']), 2), ['SHFE.au2702', 'DCE.m2705'])
})

test('the watch list starts with the best-known products, however little they have traded', () => {
  const turnovers = { 'CZCE.AP': 5, 'CZCE.CJ': 9, 'SHFE.rb': 2, 'SHFE.cu': 1, 'SHFE.au': 0 }
  const all = Object.entries(turnovers).map(([id, turnover]) => {
    const [exchange_id, product] = id.split('.')
    return instrument(`${id}2701`, { exchange_id, product, turnover })
  })
  const main = new Set(all.map((one) => one.instrument_id))
  assert.deepEqual(suggested(all, main, 4), ['SHFE.au2701', 'SHFE.cu2701', 'SHFE.rb2701', 'CZCE.CJ2701'])
})

test("exchanges are in traders' order, and have their Chinese names", (t) => {
  const all = ['SIM', 'CFFEX', 'SHFE'].map((exchange_id) => instrument('', { exchange_id }))
  assert.deepEqual(exchangesOf(all), ['SHFE', 'CFFEX', 'SIM'])
  assert.deepEqual(all.map(groupName), ['SIM', 'CFFEX', 'SHFE'])
  language.value = 'zh'
  t.after(() => (language.value = 'en'))
  assert.deepEqual(all.map(groupName), ['SIM', '中金所', '上期所'])
})

test('a figure that is rounded to zero has no sign', () => {
  const changes = [-0.0001, -0.00001, -0, 0.00001, 0.0001].map((value) => signed(percent(value), value))
  assert.deepEqual(changes, ['-0.01%', '0.00%', '0.00%', '0.00%', '+0.01%'])
  assert.deepEqual([percent(0.000265, 3), percent(-0.000435, 3)], ['0.027%', '-0.044%'])
  assert.deepEqual([money(-0.001), signed((-0.0001).toFixed(3), -0.0001)], ['0.00', '0.000'])
})

test('a suspended instrument is not called closed', () => {
  assert.equal(phaseName(instrument('DCE.m2701', { status: 'suspended', phase: 'closed' })), 'suspended')
})

test('the watch list leaves out what cannot be traded', () => {
  const [meal, share] = [
    instrument('DCE.m2701', { exchange_id: 'DCE', product: 'm', simulated: true }),
    instrument('SIM.GOOG'),
  ]
  assert.deepEqual([isTradable(meal, true), isTradable(share, true), isTradable(share, false)], [true, false, true])
  assert.deepEqual(
    [['DCE.m'], ['DCE.m2701'], ['SHFE.cu']].map((allowed) => isTradable(meal, true, allowed)),
    [true, true, false],
  )
})

test('the tape has the change of the open interest where two ticks account for the lots', () => {
  const prints: any = [
    [9, 1, 'BUY'],
    [7, 2, 'BUY'],
    [6, 3, 'SELL'],
    [4, 2, 'SELL'],
    [3, 1, 'BUY'],
    [1, 5, 'BUY'],
  ].map(([log_index, volume, direction]) => ({ log_index, volume, direction }))
  const marks = [
    [7, 119, 49],
    [4, 114, 52],
    [3, 112, 50],
    [2, 100, 50],
  ].map(([log_index, volume, open_interest]) => ({ log_index, volume, open_interest }))
  assert.deepEqual(
    withInterest(prints, marks).map((one) => [one.volume, one.interest, nature(one)]),
    [
      [1, undefined, ''],
      [5, -3, '空平'],
      [2, 2, '双开'],
      [1, undefined, ''],
      [5, undefined, ''],
    ],
  )
})

test('weeks start on Monday, follow the open day and are never cut by a page', async () => {
  const monday = Date.parse('2026-12-21T00:00:00+08:00')
  const day = (n: number, price = n) => ({
    timestamp: monday + n * 86_400_000,
    open: price,
    high: price,
    low: price,
    close: price,
    volume: 1,
    turnover: price,
  })
  let push = (_days: object[]) => {}
  const feed = weekly({
    page: async () => Array.from({ length: PAGE }, (_, i) => day(i + 2 - PAGE)),
    watch: (changed: any) => (push = changed),
  } as any)
  const weeks = await feed.page()
  assert.deepEqual([weeks[0].volume, weeks.at(-1)!.volume], [7, 2])
  const seen: object[] = []
  feed.watch(
    (bars) => seen.push(...bars),
    () => {},
  )
  push([day(2, 9)])
  push([day(2, 5)])
  assert.deepEqual(seen.at(-1), { timestamp: monday, open: 0, high: 5, low: 0, close: 5, volume: 3, turnover: 6 })
})

test('indicator parameters are checked', () => {
  assert.deepEqual(parseParameters('MA', '5，20 60'), [5, 20, 60])
  for (const text of ['12, 26', '12, 26, 0', '12, 26, x', '12, 26, 9999'])
    assert.equal(parseParameters('MACD', text), undefined)
})
