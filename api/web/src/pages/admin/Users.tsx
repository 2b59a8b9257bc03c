/** User administration: roles, freezes, stops and password resets. */
import { useState } from 'preact/hooks'
import type { UserRow } from '../../core/api'
import { callOnce } from '../../core/idempotency'
import { useQuery } from '../../core/queries'
import { formatTime } from '../../core/format'
import { go, href, route } from '../../core/route'
import { call } from '../../core/session'
import { checkDeposit } from '../../core/tables'
import { t, type Word } from '../../core/words'
import { UserCredentials } from '../../parts/Credentials'
import { Form, type Field, type Values } from '../../parts/Form'
import { Page, Pairs, Panel, LoadingPage } from '../../parts/Layout'
import { List } from '../../parts/List'
import { badgeColumn, toneOfStatus } from './Badge'
import { FixSessions } from './FixSessions'
import { IssuedKeys } from './IssuedKeys'
import { RecordForm, type Edit } from './RecordForm'
import { statusOf, UserAccess } from './UserAccess'

const ROLES = ['Admin', 'RiskManager', 'Settlement', 'Trader', 'Analyst', 'ReadOnly'] as const
const roleFields = (has: readonly string[]): Field[] =>
  ROLES.map((one) => ({ name: one, label: one, type: 'checkbox', value: has.includes(one) }))
const chosen = (values: Values) => ROLES.filter((one) => values[one])
const openAccount = async (user_id: string, values: Values) =>
  (await callOnce<{ account_id: string }>('/api/account/open', { ...values, user_id })).account_id

const PAGE_SIZE = 15

export default function Users({ path }: { path: string[] }) {
  return path[0] ? <One key={path[0]} id={path[0]} /> : <All />
}

function All() {
  const needle = route.value.query.get('find') ?? ''
  const { data, error, refetch } = useQuery<{ users: UserRow[]; total: number }>(
    `/admin/users?page_size=200&search=${encodeURIComponent(needle)}`,
    5_000,
  )
  const create = async ({ username, password, real_name, init_cash, ...roles }: Values, proof: Values) => {
    const { user_id } = await callOnce<{ user_id: string }>('/admin/users', {
      username,
      password,
      real_name,
      roles: chosen(roles),
      ...proof,
    })
    refetch()
    if (init_cash === undefined) return user_id
    const account_id = await openAccount(user_id, { account_name: 'main', init_cash }).catch((error: Error) => {
      throw new Error(t('userWithoutAccount', user_id, error.message))
    })
    refetch()
    return `${user_id} · ${account_id}`
  }
  return (
    <Page title="users">
      <div class="beside">
        <List
          name="users"
          search={{ name: 'find', hint: 'findUser' }}
          pageSize={PAGE_SIZE}
          rows={data?.users}
          total={data?.total ?? 0}
          error={error}
          id={(one) => one.user_id}
          open={(one) => go('admin', 'users', one.user_id)}
          columns={[
            { title: 'username', of: (o) => o.username, show: (o) => <b>{o.username}</b> },
            { title: 'personName', of: (o) => o.real_name },
            { title: 'userId', of: (o) => o.user_id, tone: () => 'dim', rank: 2 },
            { title: 'roles', rank: 2, of: (o) => o.roles.map((one) => t(one as Word)).join(', ') },
            badgeColumn('status', statusOf, toneOfStatus),
            { title: 'accounts', of: (o) => o.accounts.length, rank: 2 },
            {
              title: 'registered',
              of: (o) => formatTime(o.created_at_ns, 'moment'),
              show: (o) => formatTime(o.created_at_ns, 'day'),
              rank: 3,
            },
          ]}
        />
        <Panel title="newUser">
          <p class="dim">
            {t('manyUsers')} <a href={href('admin', 'contests')}>{t('contests')}</a>
            {t('importHint')}
          </p>
          <Form
            action="newUser"
            send={create}
            fields={[
              { name: 'username', label: 'username' },
              { name: 'password', label: 'password', type: 'password', complete: 'new-password' },
              { name: 'real_name', label: 'personName', optional: true },
              { name: 'init_cash', label: 'firstDeposit', type: 'number', optional: true, check: checkDeposit },
              ...roleFields(['Trader']),
            ]}
          />
        </Panel>
      </div>
    </Page>
  )
}

function One({ id }: { id: string }) {
  const { data: user, error, refetch } = useQuery<UserRow>(`/admin/users/${id}`, 3_000)
  const [changes, setChanges] = useState(0) // each may revoke sessions or keys, so their lists load again
  if (!user) return <LoadingPage title="users" error={error} />
  const send = (path: string) => async (body: object, proof: Values) => {
    const done = await call<{ suspended_keys?: number; orders_left?: number }>('POST', `/admin/users/${id}/${path}`, {
      ...body,
      ...proof,
    }).finally(refetch)
    setChanges(changes + 1)
    const notes = [
      done.suspended_keys && t('keysSuspended', done.suspended_keys),
      done.orders_left && t('ordersLeft', done.orders_left),
    ]
    return notes.filter(Boolean).join(' ') || undefined
  }
  const saveRoles = ({ changes: ticked, current, proof }: Edit<UserRow>) =>
    send('roles')({ roles: ROLES.filter((role) => ticked[role] ?? current.roles.includes(role)) }, proof)
  const frozen = user.status === 'frozen'
  return (
    <Page title="users" heading={user.real_name ?? user.username} about={user.real_name ? user.username : undefined}>
      <Pairs
        of={[
          ['userId', user.user_id],
          ['status', statusOf(user), frozen ? 'wrong' : ''],
          ['reason', user.status_reason],
          ['name', user.real_name],
          ['phone', user.phone],
          ['email', user.email],
          ['registered', formatTime(user.created_at_ns, 'moment')],
          ['failedLogins', user.login_failures],
          [
            'accounts',
            user.accounts.map((one) => (
              <a key={one} href={href('admin', 'accounts', one)}>
                {one}{' '}
              </a>
            )),
          ],
        ]}
      />
      {user.status !== 'deleted' && (
        <div class="panels">
          <UserAccess user={user} send={send} />
          <Panel title="openAccount">
            <Form
              action="openAccount"
              send={(values) => openAccount(id, values).finally(refetch)}
              fields={[
                { name: 'account_name', label: 'name', value: 'main' },
                { name: 'init_cash', label: 'startingCapital', type: 'number', optional: true, check: checkDeposit },
              ]}
            />
          </Panel>
          <Panel title="roles">
            <RecordForm
              record={user}
              fields={({ roles }) => roleFields(roles)}
              read={() => call<UserRow>('GET', `/admin/users/${id}`)}
              save={saveRoles}
            />
          </Panel>
          <Panel title="resetPassword">
            <Form
              action="resetPassword"
              send={send('reset-password')}
              fields={[{ name: 'new_password', label: 'newPassword', type: 'password', complete: 'new-password' }]}
            />
          </Panel>
          {user.second_factor && (
            <Panel title="secondFactor">
              <p class="dim">{t('aboutDisableFactor')}</p>
              <Form action="turnOff" danger={user.username} fields={[]} send={send('end-second-factor')} />
            </Panel>
          )}
          <Panel title="delete">
            <p class="dim">{t('aboutDelete')}</p>
            <Form
              action="delete"
              danger={user.username}
              fields={[]}
              send={async () => {
                await call('DELETE', `/admin/users/${id}`)
                refetch()
              }}
            />
          </Panel>
          <UserCredentials key={changes} userId={id} />
        </div>
      )}
      <IssuedKeys key={`${user.status} ${changes}`} user={user} />
      <FixSessions userId={id} />
    </Page>
  )
}
