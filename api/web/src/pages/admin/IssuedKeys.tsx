/** The keys that an administrator has issued to customers, which a colleague can take over or revoke. */
import type { UserRow } from '../../core/api'
import { useQuery } from '../../core/queries'
import { call } from '../../core/session'
import { t } from '../../core/words'
import { Form, type Values } from '../../parts/Form'
import { Panel } from '../../parts/Layout'

export function IssuedKeys({ user }: { user: UserRow }) {
  const owner = `/admin/users/${user.user_id}`
  const { data, refetch } = useQuery<{ issued_keys?: number; suspended_keys?: number }>(`${owner}/keys`)
  if (!data?.issued_keys) return null
  const takeOver = async (_: Values, proof: Values) => {
    await call('POST', `${owner}/issued-keys/take-over`, proof)
    refetch()
  }
  const revoke = async () => {
    await call('DELETE', `${owner}/issued-keys`)
    refetch()
  }
  return (
    <Panel title="issuedKeys" wide>
      <p class={data.suspended_keys ? 'wrong' : 'dim'}>
        {t('issuedKeyCounts', data.issued_keys, data.suspended_keys ?? 0)}
      </p>
      <p class="dim">{t('aboutIssuedKeys')}</p>
      <Form action="takeOverKeys" fields={[]} send={takeOver} />
      <Form action="revoke" danger={user.username} fields={[]} send={revoke} />
    </Panel>
  )
}
