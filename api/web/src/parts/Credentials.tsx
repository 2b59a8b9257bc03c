/** A user's active sessions and API keys. */
import { useState } from 'preact/hooks'
import type { Key, NewKey, Session } from '../core/api'
import { useDebouncedChange, useQuery } from '../core/queries'
import { formatTime } from '../core/format'
import { call } from '../core/session'
import { me } from '../core/state'
import { t, type Word } from '../core/words'
import { Button } from './Button'
import { Form, type Values } from './Form'
import { Panel } from './Layout'
import { List } from './List'
import { keyChanges, acknowledge } from './SecurityAlerts'
import { runAction } from '../core/results'

const SESSIONS_MS = 5_000 // the WebSocket reports only logins from new addresses
const SCOPES = ['read', 'trade', 'withdraw', 'manage'] as const
const MANAGING_ROLES = ['Admin', 'RiskManager', 'Settlement']

/** `owner` is the path below which the sessions are: the caller's own, or a user's in the console. */
export function Sessions({ owner = '/api/auth' }: { owner?: string }) {
  const { data, error, refetch } = useQuery<{ sessions: Session[] }>(`${owner}/sessions`, SESSIONS_MS)
  const end = async (one: Session) => {
    await call('DELETE', `${owner}/sessions/${one.session_id}`)
    refetch()
  }
  return (
    <List
      name="logins"
      small
      rows={data?.sessions}
      error={error}
      id={(one) => one.session_id}
      columns={[
        { title: 'time', of: (o) => formatTime(o.began_at_ns, 'moment') },
        {
          title: 'address',
          of: (o) => o.address,
          show: (o) => (
            <>
              {o.address}
              {o.new_address && <small class="wrong"> {t('newAddressTag')}</small>}
            </>
          ),
        },
        { title: 'client', of: (o) => (o.key_id ? `${o.client} (key ${o.key_id})` : o.client), rank: 2 },
      ]}
      actions={(o) =>
        o.current ? t('currentSession') : <Button label="endSession" onClick={() => runAction(() => end(o))} />
      }
    />
  )
}

function KeyList({ keys, error, end }: { keys: Key[] | undefined; error: string; end: (key: Key) => Promise<void> }) {
  return (
    <List
      name="keys"
      small
      rows={keys}
      error={error}
      id={(one) => one.key_id}
      columns={[
        { title: 'name', of: (o) => (o.suspended ? `${o.name} (${t('keySuspended')})` : o.name) },
        { title: 'permissions', of: (o) => o.scopes.map((one) => t(one as Word)).join(', ') },
        { title: 'until', of: (o) => (o.expires_at_ns ? formatTime(o.expires_at_ns, 'moment') : '–') },
        { title: 'address', of: (o) => o.addresses.join(', ') || t('all'), rank: 2 },
      ]}
      actions={(o) => <Button label="revoke" onClick={() => runAction(() => end(o))} />}
    />
  )
}

/** An administrator's view of a user's keys and sessions. */
export function UserCredentials({ userId }: { userId: string }) {
  const owner = `/admin/users/${userId}`
  const { data, error, refetch } = useQuery<{ keys: Key[] }>(`${owner}/keys`)
  const end = async (one: Key) => {
    await call('DELETE', `${owner}/keys/${one.key_id}`)
    refetch()
  }
  return (
    <>
      <Panel title="apiKeys" wide>
        <KeyList keys={data?.keys} error={error} end={end} />
      </Panel>
      <Panel title="activeSessions" wide>
        <Sessions owner={owner} />
      </Panel>
    </>
  )
}

/** API key management. A new key is shown only once. */
export function Keys() {
  const { data, error, refetch } = useQuery<{ keys: Key[]; password_needed?: boolean }>('/api/auth/keys')
  useDebouncedChange(keyChanges.value, refetch)
  const [made, show] = useState<NewKey>()
  const mayManage = me.value?.roles.some((role) => MANAGING_ROLES.includes(role))
  const end = async (one: Key) => {
    await call('DELETE', `/api/auth/keys/${one.key_id}`)
    if (one.key_id === made?.key_id) show(undefined)
    refetch()
    keyChanges.value++
  }
  const make = async ({ name, days, addresses, password, code, ...chosen }: Values) => {
    const named = String(addresses ?? '')
      .split(/[\s,;，；]+/)
      .filter(Boolean)
    const key = await call<NewKey>('POST', '/api/auth/keys', {
      name,
      days: Number(days ?? 0),
      addresses: named,
      scopes: SCOPES.filter((one) => chosen[one]),
      password,
      code,
    }).catch((error: unknown) => {
      refetch() // the login may have become too old since the form was shown, which adds the password field
      throw error
    })
    acknowledge(key.key_id)
    show(key)
    refetch()
  }
  return (
    <Panel title="apiKeys" wide>
      <p class="dim">{t('aboutKeys')}</p>
      {made && (
        <p class="notice">
          <span>
            {t('keyOnce')} <b>{made.name}</b> <code>{made.key}</code>
          </span>
        </p>
      )}
      <KeyList keys={data?.keys} error={error} end={end} />
      <Form
        action="create"
        send={make}
        fields={[
          { name: 'name', label: 'name' },
          { name: 'read', label: 'read', type: 'checkbox', value: true },
          { name: 'trade', label: 'trade', type: 'checkbox', value: true },
          { name: 'withdraw', label: 'withdraw', type: 'checkbox', value: false },
          ...(mayManage ? [{ name: 'manage', label: 'manage', type: 'checkbox', value: false } as const] : []),
          { name: 'days', label: 'daysValid', type: 'number', optional: true },
          { name: 'addresses', label: 'addresses', optional: true },
          ...(data?.password_needed
            ? [{ name: 'password', label: 'password', type: 'password', complete: 'current-password' } as const]
            : []),
          ...(data?.password_needed && me.value?.second_factor === 'set'
            ? [{ name: 'code', label: 'code', complete: 'one-time-code' } as const]
            : []),
        ]}
      />
    </Panel>
  )
}
