/** Two-factor authentication setup: TOTP secret, confirmation code and recovery codes. */
import { useState } from 'preact/hooks'
import type { NewFactor, RecoveryCodes, SecondFactor as Status } from '../core/api'
import { useQuery } from '../core/queries'
import { formatTime } from '../core/format'
import { go } from '../core/route'
import { call, callRevoking, save } from '../core/session'
import { me } from '../core/state'
import { privateSignal } from '../core/storage'
import { t } from '../core/words'
import { Form, type Field, type Values } from './Form'
import { Panel } from './Layout'

const PATH = '/api/auth/second-factor'
const codes = privateSignal<string[]>([]) // module state, because a required second factor remounts the page
const PASSWORD: Field = { name: 'password', label: 'password', type: 'password', complete: 'current-password' }
const CODE: Field = { name: 'code', label: 'code', complete: 'one-time-code' }

export function SecondFactor() {
  const { data, error, refetch } = useQuery<Status>(PATH)
  const [setup, show] = useState<NewFactor>()
  const has = data?.state === 'set'
  const renewed = (second_factor: 'none' | 'set') => {
    show(undefined)
    if (me.value) me.value = { ...me.value, second_factor }
    refetch()
  }
  const begin = async (values: Values) => show(await call<NewFactor>('POST', PATH, values))
  const confirm = async ({ code }: Values) => {
    const done = await callRevoking<RecoveryCodes>(`${PATH}/confirm`, { setup: setup!.setup, code })
    codes.value = done.recovery_codes
    go('me')
    renewed('set')
  }
  const end = async (values: Values) => {
    await callRevoking(`${PATH}/end`, values)
    renewed('none')
  }
  if (codes.value.length)
    return (
      <Panel title="secondFactor">
        <p class="notice high">{t('recoveryOnce')}</p>
        <ul class="codes">
          {codes.value.map((one) => (
            <li key={one}>
              <code>{one}</code>
            </li>
          ))}
        </ul>
        <div class="ends">
          <button
            type="button"
            onClick={() => save(new Blob([codes.value.join('\n')]), 'qaexchange-recovery-codes.txt')}
          >
            {t('download')}
          </button>
          <button
            type="button"
            class="main"
            onClick={() => {
              codes.value = []
            }}
          >
            {t('savedCodes')}
          </button>
        </div>
      </Panel>
    )
  if (setup)
    return (
      <Panel title="secondFactor">
        <p>{t('scanCode')}</p>
        <img class="qr" src={setup.qr} alt={t('secret')} />
        <p class="dim">
          {t('secret')}: <code>{setup.secret}</code>
        </p>
        <Form action="turnOn" send={confirm} fields={[CODE]} />
      </Panel>
    )
  return (
    <Panel title="secondFactor">
      <p class={me.value?.second_factor === 'missing' ? 'notice high' : 'dim'}>
        {t(me.value?.second_factor === 'missing' ? 'mustHaveFactor' : 'aboutFactor')}
      </p>
      {error && <p role="alert">{error}</p>}
      {has && (
        <p>
          {t('factorSince')} {formatTime(data.set_at_ns, 'moment')} · {t('recoveryLeft')} {data.recovery_codes}
        </p>
      )}
      {data && (
        <Form
          key={String(has)}
          action={has ? 'replace' : 'setUp'}
          send={begin}
          fields={has ? [PASSWORD, CODE] : [PASSWORD]}
        />
      )}
      {has && !data.required && (
        <details>
          <summary>{t('turnOff')}</summary>
          <Form action="turnOff" send={end} fields={[PASSWORD, CODE]} />
        </details>
      )}
    </Panel>
  )
}
