import './browser'
import assert from 'node:assert/strict'
import { test } from 'node:test'
import { instruments, mainContracts } from '../../../../api/web/src/core/state'
import { csv, parseNumber } from '../../../../api/web/src/core/tables'
import { contestInstruments, editableName } from '../../../../api/web/src/pages/admin/contestInstruments'
import { axisValues } from '../../../../api/web/src/parts/Line'
import { defaultInstrument } from '../../../../api/web/src/parts/Shell'
import { dateAbove } from '../../../../api/web/src/parts/Tape'

function contract(instrument_id: string, name: string, status = 'active'): any {
  const [exchange_id, product] = instrument_id.split(/[.\d]/)
  return { instrument_id, name, status, exchange_id, product }
}

const ALL = [
  contract('SHFE.rb2610', '螺纹钢2610', 'expired'),
  contract('SHFE.rb2701', '螺纹钢2701'),
  contract('SHFE.rb2705', '螺纹钢2705'),
  contract('CZCE.TA701', 'PTA701'),
  contract('DCE.i2701', '铁矿石2701'),
  contract('OWN.I2701', 'own'),
]

test('the contest form reads codes in any case, and names', () => {
  const read = (typed: string) => contestInstruments(typed, ALL)
  assert.deepEqual(read('RB ta，螺纹钢、RB2705; iron ore'), ['SHFE.rb', 'CZCE.TA', 'SHFE.rb', 'SHFE.rb2705', 'DCE.i'])
  assert.deepEqual(read('i, zz, SHFE.rb2610'), ['i', 'zz', 'SHFE.rb2610'])
  assert.deepEqual(read(' '), [])
})

test('the contest form shows names that it reads back', () => {
  instruments.value = new Map(ALL.map((month) => [month.instrument_id, month]))
  const ids = ['SHFE.rb', 'DCE.i2701', 'SHFE.rb2610', 'SHFE.zz']
  const shown = ids.map((id) => editableName(id, ALL))
  assert.deepEqual(shown, ['Rebar', 'Iron ore 2701', 'SHFE.rb2610', 'SHFE.zz'])
  assert.deepEqual(contestInstruments(shown.join(', '), ALL), ids)
})

test('amounts can be given in 万', () => {
  assert.deepEqual(['0,500', '0,001', '1,500', '1.500,5'].map(parseNumber), [0.5, 0.001, 1500, 1500.5])
  assert.deepEqual(['0,500.5', '1,2.5', '0.500,5'].map(parseNumber), [undefined, undefined, undefined])
  assert.deepEqual(['50万', '1.13 万', '万', '5万5'].map(parseNumber), [500_000, 11_300, undefined, undefined])
})

test('a CSV file starts no formula, whether it is split at commas or semicolons', () => {
  const texts = ['=1', 'a;=1', ' +1', '＝1', 'a;"@b', 'a;b', '007']
  assert.equal(csv([[...texts, -5, null]]), `'=1,a;'=1,' +1,'＝1,"a;'""@b",a;b,"=""007""",-5,`)
})

test('the tape names each date in Shanghai once', () => {
  const times = ['02-02T10:00', '02-02T00:30', '01-05T10:08']
  const rows: any[] = times.map((time) => ({ trade_time_ns: Date.parse(`2027-${time}+08:00`) * 1e6 }))
  assert.deepEqual(rows.map((row, at) => dateAbove(row, rows[at - 1])), ['2027-02-02', undefined, '2027-01-05'])
})

test('the terminal reopens at the main contract after an expiry', () => {
  instruments.value = new Map(ALL.map((month) => [month.instrument_id, month]))
  mainContracts.value = new Set(['CZCE.TA701', 'SHFE.rb2705'])
  localStorage.setItem('instrument', 'SHFE.rb2610')
  assert.equal(defaultInstrument(), 'SHFE.rb2705')
  localStorage.setItem('instrument', 'SHFE.rb2701')
  assert.equal(defaultInstrument(), 'SHFE.rb2701')
})

test('an axis covers the values with round steps', () => {
  assert.deepEqual(axisValues(1_000_000, 1_130_000, 1), [1_150_000, 1_100_000, 1_050_000, 1_000_000])
  assert.deepEqual(axisValues(-30, 100, 1), [100, 50, 0, -50])
  assert.deepEqual(axisValues(500, 500, 1), [500])
})
