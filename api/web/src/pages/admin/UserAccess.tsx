/** The panels that freeze, stop and release a user. Each keeps its place, so that a click never reaches another. */
import { useState } from 'preact/hooks'
import type { UserRow } from '../../core/api'
import { formatTime } from '../../core/format'
import { confirmOrStop } from '../../core/questions'
import { t, type Word } from '../../core/words'
import { Form, type Field, type Values } from '../../parts/Form'
import { Panel } from '../../parts/Layout'

const REASON: Field[] = [{ name: 'reason', label: 'reason', optional: true }]

/** The API gives a stopped user the status `frozen`. */
export const statusOf = (user: UserRow): string => t(user.stopped ? 'userStopped' : (user.status as Word))

interface Props {
  user: UserRow
  send: (path: string) => (body: object, proof: Values) => Promise<string | undefined>
}

export function UserAccess({ user, send }: Props) {
  const isFrozen = user.status === 'frozen'
  const [releases, setReleases] = useState(0) // the result of a freeze or stop disappears when it ends
  const change = (path: string) => (values: Values, proof: Values) =>
    send(path)({ ...values, block_token: user.block_token }, proof)
  const unfreeze = async (values: Values, proof: Values) => {
    const message = await change('unfreeze')(values, proof)
    setReleases(releases + 1)
    return message
  }
  const stop = (values: Values, proof: Values) => {
    confirmOrStop(t('confirmStopUser', user.username))
    return send('stop')(values, proof) // no block is stricter, so a colleague's must not delay it
  }
  return (
    <>
      <Panel title="freeze">
        <p class="dim">{t('aboutFreezeUser')}</p>
        <Form key={releases} action="freeze" send={change('freeze')} fields={REASON} disabled={isFrozen} />
      </Panel>
      <Panel title="stopUser">
        <p class="dim">{t('aboutStopUser')}</p>
        <Form key={releases} action="stopUser" send={stop} fields={REASON} />
      </Panel>
      <Panel title="unfreeze">
        {isFrozen && <p class="wrong">{t(user.stopped ? 'stopInForce' : 'freezeInForce')}</p>}
        {user.stopped && <p class="dim">{t('aboutEndingStop')}</p>}
        <Form action="unfreeze" send={unfreeze} fields={REASON} disabled={!isFrozen} />
      </Panel>
      {user.login_failures > 0 && (
        <Panel title="unlockLogin">
          {!!user.blocked_until_ns && (
            <p class="high">{t('loginBlockedUntil', formatTime(user.blocked_until_ns, 'moment'))}</p>
          )}
          <p class="dim">{t('aboutUnlockLogin')}</p>
          <Form action="unlockLogin" send={send('lift-delays')} fields={[]} />
        </Panel>
      )}
    </>
  )
}
