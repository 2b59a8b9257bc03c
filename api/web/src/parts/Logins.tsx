/** How somebody comes in: the sessions that go on, and the keys of their programs. */
import { useState } from 'preact/hooks'
import type { Key, NewKey, Session } from '../core/api'
import { useAfter, useAsk } from '../core/ask'
import { clock } from '../core/numbers'
import { call } from '../core/session'
import { me } from '../core/state'
import { t, type Word } from '../core/words'
import { Form, type Values } from './Form'
import { Panel } from './Layout'
import { List } from './List'
import { keyChanges, know } from './Safety'

const SCOPES = ['read', 'trade', 'withdraw'] as const

export function Sessions() {
  const { data, again } = useAsk<{ sessions: Session[] }>('/api/auth/sessions')
  const end = async (one: Session) => { await call('DELETE', `/api/auth/sessions/${one.session_id}`); again() }
  return (
    <List
      name="logins" small rows={data?.sessions} id={(one) => one.session_id}
      columns={[
        { title: 'time', of: (o) => clock(o.began_at_ns, 'moment') }, { title: 'address', of: (o) => o.address, show: (o) => <>{o.address}{o.new_address && <small class="wrong"> {t('newHere')}</small>}</> }, { title: 'client', of: (o) => o.client, rank: 2 },
        { title: 'actions', of: () => '', show: (o) => o.current ? t('thisOne') : <button type="button" class="quiet" onClick={() => void end(o)}>{t('endIt')}</button> },
      ]}
    />
  )
}

/** A key is shown once, when it is made. */
export function Keys() {
  const { data, again } = useAsk<{ keys: Key[]; password_needed?: boolean }>('/api/auth/keys')
  useAfter(keyChanges.value, again)
  const [made, show] = useState<NewKey>()
  const end = async (one: Key) => { await call('DELETE', `/api/auth/keys/${one.key_id}`); again(); keyChanges.value++ }
  const make = async ({ name, days, addresses, password, code, ...chosen }: Values) => {
    const named = String(addresses ?? '').split(/[\s,;，；]+/).filter(Boolean)
    const key = await call<NewKey>('POST', '/api/auth/keys', { name, days: Number(days ?? 0), addresses: named, scopes: SCOPES.filter((one) => chosen[one]), password, code })
    know(key.key_id)
    show(key)
    again()
  }
  return (
    <Panel title="programKeys" wide>
      <p class="dim">{t('aboutKeys')}</p>
      {made && <p class="notice"><span>{t('keyOnce')} <b>{made.name}</b> <code>{made.key}</code></span></p>}
      <List
        name="keys" small rows={data?.keys} id={(one) => one.key_id}
        columns={[
          { title: 'name', of: (o) => o.name }, { title: 'rights', of: (o) => o.scopes.map((one) => t(one as Word)).join(', ') }, { title: 'until', of: (o) => o.expires_at_ns ? clock(o.expires_at_ns, 'moment') : '–' },
          { title: 'address', of: (o) => o.addresses.join(', ') || t('all'), rank: 2 }, { title: 'actions', of: () => '', show: (o) => <button type="button" class="quiet" onClick={() => void end(o)}>{t('endIt')}</button> },
        ]}
      />
      <Form
        action="newOne" send={make} fields={[
          { name: 'name', label: 'name' }, { name: 'read', label: 'read', type: 'checkbox', value: true }, { name: 'trade', label: 'trade', type: 'checkbox', value: true }, { name: 'withdraw', label: 'withdraw', type: 'checkbox', value: false },
          { name: 'days', label: 'daysValid', type: 'number', optional: true }, { name: 'addresses', label: 'addresses', optional: true },
          ...(data?.password_needed ? [{ name: 'password', label: 'password', type: 'password', complete: 'current-password' } as const] : []),
          ...(data?.password_needed && me.value?.second_factor === 'set' ? [{ name: 'code', label: 'code', complete: 'one-time-code' } as const] : []),
        ]}
      />
    </Panel>
  )
}
