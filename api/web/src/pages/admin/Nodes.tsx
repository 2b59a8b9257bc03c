/** Cluster administration: membership, leadership, rules level, snapshots and backups. */
import type { Cluster, RulesRaised } from '../../core/api'
import { useQuery } from '../../core/queries'
import { ms, integer } from '../../core/format'
import { call, save, token, leader } from '../../core/session'
import { quorum, t } from '../../core/words'
import { Form, type Values } from '../../parts/Form'
import { MemberHistory } from '../../parts/HistoryState'
import { Page, Pairs, Panel, LoadingPage } from '../../parts/Layout'
import { List } from '../../parts/List'

export default function Nodes() {
  const { data, error, refetch } = useQuery<Cluster>('/api/cluster', 1_000)
  if (!data) return <LoadingPage title="nodes" error={error} />
  const members = data.members
  const others = members.filter((one) => !one.leads)
  const raise = async () => {
    const raised = await call<RulesRaised>('POST', '/admin/cluster/rules', {})
    refetch()
    const issuers = [...new Set(raised.first_suspended_keys?.map((key) => key.issued_by))].join(', ')
    const suspended = raised.suspended_keys ? ` · ${t('switchSuspendedKeys', raised.suspended_keys, issuers)}` : ''
    return `${t('rulesLevel')} ${raised.level}${suspended}`
  }
  const change = async ({ name, host, port, api_url, disk }: Values) => {
    const node = { name, host, port, api_url, disk: disk ?? '' }
    const { note } = await call<{ note: string }>('POST', '/admin/cluster/members', { action: 'add', node })
    refetch()
    return note
  }
  return (
    <Page title="nodes" about={data.cluster_id}>
      <p class={data.can_commit ? 'good' : 'wrong'}>{quorum(data.quorum, data.reachable, data.in_sync)}</p>
      <List
        name="nodes"
        rows={members}
        id={(one) => one.name}
        columns={[
          { title: 'name', of: (o) => o.name, show: (o) => <b>{o.name}</b> },
          {
            title: 'status',
            of: (o) => t(o.leads ? 'leader' : !o.connected ? 'unreachable' : o.voter ? 'follower' : 'learner'),
            tone: (o) => ((o.connected || o.leads) && !o.fault ? '' : 'wrong'),
          },
          { title: 'history', of: () => '', show: (o) => <MemberHistory url={o.api_url} /> },
          { title: 'lag', of: (o) => o.lag },
          { title: 'lastContact', of: (o) => o.heard_ms, show: (o) => ms(o.heard_ms), rank: 2 },
          { title: 'clockSkew', of: (o) => o.clock_off_ms, show: (o) => ms(o.clock_off_ms), rank: 2 },
          { title: 'address', of: (o) => o.api_url, rank: 2 },
          { title: 'raft', of: (o) => o.raft, rank: 3 },
        ]}
      />
      <Pairs
        of={[
          ['rulesLevel', `${data.rules.level} / ${data.rules.known}`],
          ['release', data.release],
          ['certificateDays', data.certificate_days_left],
          ['entries', integer(data.last_index)],
        ]}
      />
      <div class="panels">
        {others.length > 0 && (
          <Panel title="transferLeadership">
            <Form
              action="transferLeadership"
              send={async ({ target }) => {
                const { leader: next } = await call<{ leader: string }>('POST', '/admin/cluster/transfer', { target })
                refetch()
                return `${next} ${t('isLeader')}`
              }}
              fields={[
                { name: 'target', label: 'to', type: 'select', options: others.map((one) => [one.name, one.name]) },
              ]}
            />
          </Panel>
        )}
        <Panel title="backup">
          <p class="dim">{t('aboutBackup')}</p>
          <Form action="backup" fields={[]} send={backup} />
        </Panel>
        <Panel title="snapshot">
          <p class="dim">{t('aboutSnapshot')}</p>
          <Form
            action="snapshot"
            fields={[]}
            send={async () => {
              const { node, index } = await call<{ node: string; index: number }>('POST', '/admin/cluster/snapshot')
              return `${node}: ${index}`
            }}
          />
        </Panel>
        <Panel title="rulesLevel">
          <p class="dim">
            {data.rules.level < data.rules.known ? t('olderRules', data.rules.known) : t('newestRules')}
          </p>
          {data.rules.level < data.rules.known && (
            <Form action="upgradeRules" danger={String(data.rules.level + 1)} fields={[]} send={raise} />
          )}
        </Panel>
        <Panel title="addNode" wide>
          <Form
            wide
            action="add"
            send={change}
            fields={[
              { name: 'name', label: 'name', hint: 'n4' },
              { name: 'host', label: 'address', hint: '10.0.0.4' },
              { name: 'port', label: 'port', type: 'number', value: 7101 },
              { name: 'api_url', label: 'apiAddress', hint: 'http://10.0.0.4:8101' },
              { name: 'disk', label: 'disk', optional: true },
            ]}
          />
        </Panel>
        {members.length > 1 && (
          <Panel title="removeNode" wide>
            <Remove names={members.map((one) => one.name)} refetch={refetch} />
          </Panel>
        )}
      </div>
    </Page>
  )
}

function Remove({ names, refetch }: { names: string[]; refetch: () => void }) {
  return (
    <>
      <p class="dim">{t('aboutRemove')}</p>
      {names.map((name) => (
        <details key={name}>
          <summary>{name}</summary>
          <Form
            action="removeNode"
            danger={name}
            fields={[]}
            send={async () => {
              const { note } = await call<{ note: string }>('POST', '/admin/cluster/members', {
                action: 'remove',
                name,
              })
              refetch()
              return note
            }}
          />
        </details>
      ))}
    </>
  )
}

/** Download a backup of the leader. */
async function backup(): Promise<string> {
  const answer = await fetch(`${leader.value}/admin/cluster/backup`, {
    method: 'POST',
    headers: { Authorization: `Bearer ${token.value}` },
  })
  if (!answer.ok) throw new Error(((await answer.json()) as { error: { message: string } }).error.message)
  const name = /filename="([^"]+)"/.exec(answer.headers.get('Content-Disposition') ?? '')?.[1] ?? 'qaexchange-backup'
  const content = await answer.blob()
  save(content, name)
  return `${name}: ${integer(content.size)} B`
}
