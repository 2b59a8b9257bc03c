import './browser'
import assert from 'node:assert/strict'
import { test, type TestContext } from 'node:test'
import { instruments } from '../../../../api/web/src/core/state'
import { byStudentNumber, reportLoader } from '../../../../api/web/src/pages/contests/reportData'

const COPPER = 'SHFE.cu2701'
const DATA = {
  '/api/data/statistics/trades': { total_trades: 1 },
  '/api/trades/account/A1': { trades: [{ instrument_id: COPPER, trade_time_ns: 6e9 }], total: 1 },
  [`/api/market/kline/${COPPER}`]: { columns: ['timestamp', 'close'], data: [[6e9, 70_000]] },
}
const refusal = (retry: string, message: string) =>
  Response.json({ success: false, error: { outcome: 'not_executed', retry, message, details: {} } })

/** Load a report on a simulated clock. `respond` gets each request's path. Return the report and the messages shown. */
async function load(t: TestContext, respond: (path: string) => Promise<Response>) {
  t.mock.timers.enable({ apis: ['setTimeout', 'Date'] })
  t.mock.method(globalThis, 'fetch', (url: string) => respond(new URL(url).pathname))
  instruments.value = new Map([[COPPER, { instrument_id: COPPER, volume_multiple: 5 } as any]])
  const shown: string[] = []
  const loading = reportLoader('9000000000', (message) => shown.push(message)).load({ account_id: 'A1' } as any)
  let ended = false
  void Promise.allSettled([loading]).then(() => (ended = true))
  for (let seconds = 0; !ended && seconds < 1_000; seconds++) {
    await new Promise(setImmediate)
    t.mock.timers.tick(1_000)
  }
  assert.ok(ended)
  return { report: await loading, shown }
}

for (const [name, fail, message] of [
  ['is busy', async () => refusal('after_ms', 'the history is busy'), /the history is busy/],
  ['times out', () => new Promise<never>((_, reject) => setTimeout(reject, 10_000)), /./],
] as const)
  test(`a report appears by itself if each of its requests ${name} for a minute`, async (t) => {
    const first = new Map<string, number>()
    const { report, shown } = await load(t, async (path) => {
      if (!first.has(path)) first.set(path, Date.now())
      return Date.now() < first.get(path)! + 60_000 ? fail() : Response.json({ success: true, data: DATA[path] })
    })
    assert.deepEqual([report.total, report.charts[0]!.bars.value[0]!.close], [1, 70_000])
    assert.match(shown[0]!, message)
    assert.equal(shown.at(-1), '')
  })

test("a term's report chooses its period by the time in lessons", async (t) => {
  const starts = [1, 15, 29].map((day) => day * 86_400) // three lessons of two hours
  const seconds = { '1d': 86_400, '60m': 3_600, '15m': 900, '5m': 300, '1m': 60 }
  const barsOf = (length: number) =>
    starts.flatMap((start) => Array.from({ length: Math.ceil(7_200 / length) }, (_, at) => [(start + at * length) * 1e9]))
  t.mock.method(globalThis, 'fetch', async (url: string) => {
    const period = new URL(url).searchParams.get('period')
    const trades = [{ instrument_id: COPPER, trade_time_ns: (starts[0]! + 5) * 1e9 }]
    const data = period ? { columns: ['timestamp'], data: barsOf(seconds[period]) } : { trades }
    return Response.json({ success: true, data })
  })
  instruments.value = new Map([[COPPER, { instrument_id: COPPER } as any]])
  const report = await reportLoader(String(30 * 86_400e9), () => {}).load({ account_id: 'A1' } as any)
  assert.equal(report.charts[0]!.period, '5m')
})

test('reports are in order of student number, and then of name', () => {
  const entrants: any[] = [['张伟', ''], ['Bo', '10'], ['李娜', null], ['Cy', '9']].map(([name, student_number]) => ({ name, student_number }))
  assert.deepEqual(entrants.sort(byStudentNumber).map((entrant) => entrant.name), ['Cy', 'Bo', '李娜', '张伟'])
})

test('a report gives up on an error that will not pass', async (t) => {
  await assert.rejects(
    load(t, async () => refusal('never', 'not your account')),
    /not your account/,
  )
})
