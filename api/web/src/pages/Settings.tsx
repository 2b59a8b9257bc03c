/** Settings: password, two-factor authentication, email, appearance, sessions and API keys. */
import { formatTime } from '../core/format'
import { runAction } from '../core/results'
import { call, callRevoking } from '../core/session'
import { me } from '../core/state'
import { demoLoginOf, forgetDemoLogin } from '../core/storage'
import { confirmAbove, throughTicks } from '../core/ticket'
import { t, type Word } from '../core/words'
import { Button } from '../parts/Button'
import { Form, type Values } from '../parts/Form'
import { Page, Pairs, Panel } from '../parts/Layout'
import { Keys, Sessions } from '../parts/Credentials'
import { keyChanges } from '../parts/SecurityAlerts'
import { SecondFactor } from '../parts/SecondFactor'
import { Appearance } from '../parts/Shell'

export default function Settings() {
  const user = me.value
  const visitor = demoLoginOf(user?.username)
  const change = async (values: Values) => {
    if (values.new_password !== values.repeated) throw new Error(t('passwordMismatch'))
    const { keys } = await callRevoking<{ token: string; keys?: string[] }>('/api/auth/password', {
      old_password: values.old_password,
      new_password: values.new_password,
      end_keys: values.end_keys || undefined,
    })
    if (me.value) me.value = { ...me.value, password_given: false }
    forgetDemoLogin(user?.username)
    keyChanges.value++
    return [t('passwordChanged'), ...(keys?.length ? [t('keysStillValid'), keys.join(', ')] : [])].join(' ')
  }
  const saveTicket = async ({ lots, ticks }: Values) => {
    if (!Number.isInteger(lots) || Number(lots) < 0) throw new Error(t('notACount', t('confirmAbove'), Number(lots)))
    if (!Number.isInteger(ticks) || Number(ticks) < 1) throw new Error(t('invalidTicks'))
    confirmAbove.value = Number(lots)
    throughTicks.value = Number(ticks)
  }
  const everywhere = async () => {
    await callRevoking('/api/auth/logout')
    return ''
  }
  return (
    <Page title="settings" about={user?.username}>
      <Pairs
        of={[
          ['username', user?.username],
          ['userId', user?.user_id],
          ['roles', user?.roles.map((one) => t(one as Word)).join(', ')],
          ['registered', formatTime(user?.created_at_ns, 'moment')],
          ['loggedInUntil', formatTime((user?.expires_at ?? 0) * 1e9, 'moment')],
        ]}
      />
      {visitor && (
        <p class="notice">
          <span>
            {t('visitorNote')} <b>{visitor.username}</b> <code>{visitor.password}</code>
          </span>
        </p>
      )}
      <div class="panels">
        <Panel title="password">
          {user?.password_given && <p class="notice high">{t('passwordGiven')}</p>}
          <Form
            action="update"
            send={change}
            fields={[
              { name: 'old_password', label: 'oldPassword', type: 'password', complete: 'current-password' },
              { name: 'new_password', label: 'newPassword', type: 'password', complete: 'new-password' },
              { name: 'repeated', label: 'confirmPassword', type: 'password', complete: 'new-password' },
              { name: 'end_keys', label: 'revokeKeys', type: 'checkbox', value: false },
            ]}
          />
        </Panel>
        <SecondFactor />
        <Panel title="email">
          <p class="dim">{t('aboutEmail')}</p>
          <Form
            action="save"
            send={async (values) => {
              await call('PUT', '/api/auth/email', { email: '', ...values })
              if (me.value) me.value = { ...me.value, email: String(values.email ?? '') }
            }}
            fields={[
              { name: 'email', label: 'email', type: 'email', optional: true, value: user?.email ?? '' },
              { name: 'password', label: 'password', type: 'password', complete: 'current-password' },
              ...(user?.second_factor === 'set'
                ? [{ name: 'code', label: 'code', complete: 'one-time-code' } as const]
                : []),
            ]}
          />
        </Panel>
        <Panel title="appearance">
          <Appearance />
        </Panel>
        <Panel title="ticket">
          <Form
            action="save"
            send={saveTicket}
            fields={[
              { name: 'lots', label: 'confirmAbove', type: 'number', value: confirmAbove.value },
              { name: 'ticks', label: 'throughTicks', type: 'number', value: throughTicks.value },
            ]}
          />
        </Panel>
        <Panel title="activeSessions" wide>
          <Sessions />
          <p class="dim">{t('aboutLogout')}</p>
          <Button label="logoutEverywhere" onClick={() => runAction(everywhere)} />
        </Panel>
        {user?.second_factor !== 'missing' && <Keys />}
      </div>
    </Page>
  )
}
