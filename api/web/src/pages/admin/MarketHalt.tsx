/** The switch that halts all trading, and the notice of a halt. */
import { useEffect, useState } from 'preact/hooks'
import type { MarketHalt } from '../../core/api'
import { formatTime } from '../../core/format'
import { useQuery } from '../../core/queries'
import { showResult } from '../../core/results'
import { href } from '../../core/route'
import { call } from '../../core/session'
import { t } from '../../core/words'
import { Form, type Values } from '../../parts/Form'
import { Panel } from '../../parts/Layout'

const HALT = '/admin/market/halt'
const RESUME = '/admin/market/resume'
const POLL_MS = 3_000

function describeHalt({ halted_ns, reason }: MarketHalt): string {
  const since = t('marketHaltedSince', formatTime(halted_ns, 'moment'))
  return reason ? `${since} ${t('reason')}: ${reason}` : since
}

/** Say that the market is halted, and link to the switch. */
export function HaltNotice() {
  const { data: halt } = useQuery<MarketHalt>(HALT, POLL_MS)
  if (!halt?.halted) return null
  return (
    <p class="wrong" role="alert">
      <b>{describeHalt(halt)}</b> <a href={href('admin', 'sessions')}>{t('sessions')} →</a>
    </p>
  )
}

/** Each form has its own panel, so that a second click on one never reaches the other. */
export function HaltSwitch({ changed }: { changed: () => void }) {
  const { data: halt, refetch } = useQuery<MarketHalt>(HALT, POLL_MS)
  const [endedHalts, setEndedHalts] = useState(0) // the messages about a halt end with it
  useEffect(() => {
    if (!halt?.halted) return
    return () => {
      setEndedHalts((count) => count + 1)
      showResult('')
    }
  }, [halt?.halted])
  const sendTo = (path: string, given?: object) => async (values: Values) => {
    await call('POST', path, { ...values, ...given }).finally(refetch)
    changed()
  }
  return (
    <>
      <Panel title="haltTrading">
        <p class="dim">{t('aboutHaltTrading')}</p>
        <Form
          key={endedHalts}
          action="haltTrading"
          send={sendTo(HALT)}
          fields={[
            { name: 'reason', label: 'reason', optional: true },
            { name: 'cancel_orders', label: 'alsoCancelAllOrders', type: 'checkbox' },
          ]}
        />
      </Panel>
      <Panel title="resumeTrading">
        {halt && <p class={halt.halted ? 'wrong' : 'dim'}>{halt.halted ? describeHalt(halt) : t('marketNotHalted')}</p>}
        {halt?.halted && (
          <Form action="resumeTrading" send={sendTo(RESUME, { halted_index: halt.halted_index })} fields={[]} />
        )}
      </Panel>
    </>
  )
}
