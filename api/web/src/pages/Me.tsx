/** One's own name, password, looks and keys. */
import { signal } from '@preact/signals'
import { clock } from '../core/numbers'
import { call, forget, remember, visitorOf } from '../core/session'
import { me } from '../core/state'
import { t, type Word } from '../core/words'
import { Form, type Values } from '../parts/Form'
import { Page, Pairs, Panel } from '../parts/Layout'
import { Keys, Sessions } from '../parts/Logins'
import { keyChanges } from '../parts/Safety'
import { SecondFactor } from '../parts/SecondFactor'
import { Looks } from '../parts/Shell'
import { askAbove, askedAbove } from '../parts/Ticket'

const goOn = signal({ user_id: '', keys: [] as string[] }) // after a new password, whose token has this page made anew

export default function Me() {
  const user = me.value
  const visitor = visitorOf()
  const change = async (values: Values) => {
    if (values.new_password !== values.repeated) throw new Error(t('notTheSame'))
    const { token, user_id, keys = [] } = await call<{ token: string; user_id: string; keys?: string[] }>('POST', '/api/auth/password', { old_password: values.old_password, new_password: values.new_password, end_keys: values.end_keys || undefined })
    remember(token)
    if (me.value) me.value = { ...me.value, password_given: false }
    if (visitor?.username === user?.username) localStorage.removeItem('visitor')
    goOn.value = { user_id, keys }
    keyChanges.value++
  }
  const everywhere = async () => { await call('POST', '/api/auth/logout'); forget(true) }
  return (
    <Page title="settings" about={user?.username}>
      <Pairs of={[['username', user?.username], ['userId', user?.user_id], ['roles', user?.roles.map((one) => t(one as Word)).join(', ')], ['registered', clock(user?.created_at_ns, 'moment')], ['loggedInUntil', clock((user?.expires_at ?? 0) * 1e9, 'moment')]]} />
      {visitor?.username === user?.username && visitor && <p class="notice"><span>{t('visitorNote')} <b>{visitor.username}</b> <code>{visitor.password}</code></span></p>}
      <div class="panels">
        <Panel title="password">
          {user?.password_given && <p class="notice high">{t('passwordGiven')}</p>}
          {goOn.value.user_id === user?.user_id && goOn.value.keys.length > 0 && <p class="notice" role="status">{t('keysGoOn')} {goOn.value.keys.join(', ')}</p>}
          <Form
            action="change_" send={change} fields={[
              { name: 'old_password', label: 'oldPassword', type: 'password', complete: 'current-password' },
              { name: 'new_password', label: 'newPassword', type: 'password', complete: 'new-password' },
              { name: 'repeated', label: 'again', type: 'password', complete: 'new-password' },
              { name: 'end_keys', label: 'endKeys', type: 'checkbox', value: false },
            ]}
          />
        </Panel>
        <SecondFactor />
        <Panel title="email">
          <p class="dim">{t('aboutEmail')}</p>
          <Form
            key={user?.email} action="keep" send={async (values) => { await call('PUT', '/api/auth/email', { email: '', ...values }); if (me.value) me.value = { ...me.value, email: String(values.email ?? '') } }}
            fields={[
              { name: 'email', label: 'email', type: 'email', optional: true, value: user?.email ?? '' }, { name: 'password', label: 'password', type: 'password', complete: 'current-password' },
              ...(user?.second_factor === 'set' ? [{ name: 'code', label: 'code', complete: 'one-time-code' } as const] : []),
            ]}
          />
        </Panel>
        <Panel title="looks"><Looks /></Panel>
        <Panel title="largeOrders">
          <Form action="keep" send={async ({ lots }) => askAbove(Number(lots))} fields={[{ name: 'lots', label: 'askAbove', type: 'number', value: askedAbove.value }]} />
        </Panel>
        <Panel title="sessions_" wide><Sessions /><p class="dim">{t('aboutLogout')}</p><button type="button" class="quiet" onClick={everywhere}>{t('logoutEverywhere')}</button></Panel>
        {user?.second_factor !== 'missing' && <Keys />}
      </div>
    </Page>
  )
}
