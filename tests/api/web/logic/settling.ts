import { exchange, Rejection, writes } from './browser'
import assert from 'node:assert/strict'
import { beforeEach, test } from 'node:test'
import '../../../../api/web/src/core/consoleWords'
import { me } from '../../../../api/web/src/core/state'
import { startSettlement } from '../../../../api/web/src/pages/admin/marketControl'

const DAY = '2027-01-04'
const PREVIEW: any = { consequences: { preview_token: 'kA==' } }
const [CHECK, CLOSE, EXECUTE] = ['settlement/preview', 'session/SHFE', 'settlement/execute']
const sent = () => writes.map(([request]) => request.replace('POST /admin/', ''))

/** Keep a session open, and reject the requests in `outdated` if they carry the preview's token. */
function rejectAsOutdated(outdated: string[]): void {
  exchange.answer = (request, body) => {
    if (body?.preview_token && outdated.some((path) => request.endsWith(path)))
      return new Rejection('PREVIEW_OUTDATED', 'nothing was changed')
    return { trading_day: DAY, status: 'settled', calendars: [{ exchange_id: 'SHFE', phase: 'continuous' }] }
  }
}

beforeEach(() => {
  writes.length = 0
  me.value = { permissions: ['SuspendResumeInstrument'] } as any
})

test('an outdated preview leaves the market open', async () => {
  rejectAsOutdated([CHECK, EXECUTE])
  await assert.rejects(startSettlement(DAY, PREVIEW), /^Error: The day was not settled/)
  assert.deepEqual(sent(), [CHECK])
})

test('a preview that becomes outdated during the close says that the market is closed', async () => {
  rejectAsOutdated([EXECUTE])
  await assert.rejects(startSettlement(DAY, PREVIEW), /^Error: The market was closed\. The day was not settled/)
})

test('a current preview closes the market and settles', async () => {
  rejectAsOutdated([])
  assert.equal((await startSettlement(DAY, PREVIEW)).status, 'settled')
  assert.deepEqual(sent(), [CHECK, CLOSE, EXECUTE])
})
