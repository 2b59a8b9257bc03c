/** Publish and withdraw announcements. */
import type { Announcement } from '../../core/api'
import { callOnce, resultText } from '../../core/idempotency'
import { useQuery } from '../../core/queries'
import { formatTime } from '../../core/format'
import { call } from '../../core/session'
import { t, type Word } from '../../core/words'
import { Button } from '../../parts/Button'
import { Form } from '../../parts/Form'
import { Page, Panel } from '../../parts/Layout'
import { List } from '../../parts/List'
import { runAction } from '../../core/results'

const KINDS = ['system', 'maintenance', 'trading', 'risk', 'promotion'] as const
const PRIORITIES = ['low', 'normal', 'high', 'urgent'] as const

export default function Publish() {
  const { data, error, refetch } = useQuery<{ announcements: Announcement[]; total: number }>(
    '/api/announcements?only_active=false&page_size=100',
    5_000,
  )
  const withdraw = async ({ announcement_id }: Announcement) => {
    await call('DELETE', `/admin/announcements/${announcement_id}`)
    refetch()
  }
  return (
    <Page title="publish">
      <Panel wide>
        <Form
          wide
          action="publish"
          send={async (values) => {
            const result = await callOnce<{ repeated?: boolean }>('/admin/announcements', values)
            refetch()
            return resultText(result)
          }}
          fields={[
            { name: 'title', label: 'title' },
            { name: 'announcement_type', label: 'kind', type: 'select', options: KINDS.map((one) => [one, t(one)]) },
            {
              name: 'priority',
              label: 'priority',
              type: 'select',
              value: 'normal',
              options: PRIORITIES.map((one) => [one, t(one)]),
            },
            { name: 'content', label: 'text', type: 'textarea' },
          ]}
        />
      </Panel>
      <List
        name="published"
        rows={data?.announcements}
        total={data?.total ?? 0}
        error={error}
        id={(one) => one.announcement_id}
        columns={[
          { title: 'time', of: (o) => formatTime(o.published_at_ns, 'moment'), rank: 2 },
          { title: 'title', of: (o) => o.title },
          { title: 'priority', of: (o) => t(o.priority as Word) },
          { title: 'status', of: (o) => t(o.is_active ? 'active' : 'ended') },
        ]}
        actions={(one) =>
          one.is_active && <Button label="withdrawAnnouncement" onClick={() => runAction(() => withdraw(one))} />
        }
      />
    </Page>
  )
}
