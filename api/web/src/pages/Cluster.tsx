/** Live cluster status. Every member is polled twice a second, so elections are visible as they happen. */
import { useEffect, useState } from 'preact/hooks'
import type { Cluster as Status, Election } from '../core/api'
import { formatTime, ms, integer } from '../core/format'
import { updateMembers, members } from '../core/session'
import { quorum, t, type Word } from '../core/words'
import { ClusterGraphs } from '../parts/ClusterGraphs'
import { HistoryState } from '../parts/HistoryState'
import { Page, Pairs, Panel } from '../parts/Layout'
import { List } from '../parts/List'
import { hashAt, lasted, leaderOf, namedLeader, pollAll, Timeline, type Poll } from '../parts/timeline'

const EVERY_MS = 500

export default function Cluster() {
  const [timeline] = useState(() => new Timeline())
  const [seen, show] = useState<Poll[]>([])
  useEffect(() => {
    let open = true
    void (async () => {
      while (open) {
        const begun = Date.now()
        const all = await pollAll(members.value)
        const first = all.find((one) => one.status)?.status
        if (first) updateMembers(first)
        timeline.record(all)
        await timeline.fetchElections(all)
        if (!open) return
        show(all)
        await new Promise((done) => setTimeout(done, Math.max(50, EVERY_MS - (Date.now() - begun))))
      }
    })()
    return () => {
      open = false
    }
  }, [])
  const alive = seen.flatMap((one) => one.status ?? [])
  const leader = leaderOf(alive)
  const reference = leader ?? alive[0]
  const silent = !leader && namedLeader(alive)
  return (
    <Page title="cluster" about={reference?.cluster_id}>
      <p
        class={`quorum ${silent || !seen.length ? 'high' : !(leader?.can_commit || leader?.sheds) ? 'wrong' : (leader.in_sync ?? leader.reachable) > leader.quorum ? 'good' : 'high'}`}
        role="status"
      >
        {silent
          ? t('leaderSilent', silent)
          : reference
            ? `${leader ? `${leader.node} ${t('isLeader')}. ` : `${t('noLeader')}. `}${quorum(reference.quorum, reference.reachable, reference.in_sync)}`
            : t(seen.length ? 'noneReachable' : 'loading')}
      </p>
      <div class="members">
        {seen.map((one) => (
          <Member
            key={one.url}
            {...one}
            name={timeline.names.get(one.url)}
            leader={leader}
            hashIndex={timeline.hashIndex}
          />
        ))}
      </div>
      <ClusterGraphs samples={timeline.samples.all} outages={timeline.outages()} />
      {reference && (
        <Pairs
          of={[
            ['term', reference.term],
            ['commitTime', leader && `${ms(leader.commit_p50_ms)} / ${ms(leader.commit_p99_ms)}`],
            [
              'hashChecks',
              `${integer(timeline.compared)} ${t('equal')}${timeline.disagreements ? `, ${timeline.disagreements} ${t('different')}` : ''}`,
              timeline.disagreements ? 'wrong' : '',
            ],
            ['release', reference.release],
            ['rulesLevel', reference.rules.level],
          ]}
        />
      )}
      <div class="panels">
        <Panel title="timeline">
          <p class="dim">{t('sinceOpened')}</p>
          <ol class="timeline" aria-live="polite">
            {timeline.events.map((one) => (
              <li key={`${one.at}${one.text()}`} class={one.kind}>
                <time>{formatTime(one.at * 1e6)}</time> {one.text()}{' '}
                <b>{lasted(timeline.elections.get(one.term ?? -1))}</b>
              </li>
            ))}
          </ol>
        </Panel>
        {reference && (
          <Panel title="elections">
            <Elections elections={[...timeline.elections.values()].sort((a, b) => b.term - a.term)} />
          </Panel>
        )}
        <Panel title="chaosRun">
          <Verdict />
        </Panel>
      </div>
    </Page>
  )
}

function Elections({ elections }: { elections: Election[] }) {
  return (
    <>
      <p class="dim">{t('aboutFailoverTime')}</p>
      <ol class="timeline">
        {elections.map((one) => (
          <li key={one.term} class="leader">
            <time>{formatTime(one.time_ns, 'moment')}</time> {one.leader} {t('isLeader')}, {t('term')} {one.term}{' '}
            <b>{lasted(one)}</b>
          </li>
        ))}
      </ol>
    </>
  )
}

function Member({
  url,
  status,
  starting,
  took_ms,
  leader,
  name,
  hashIndex,
}: Poll & { leader: Status | undefined; name: string | undefined; hashIndex: number }) {
  if (!status)
    return (
      <section class="member dead">
        <h2>
          {name} <small>{url.replace(/^https?:\/\//, '')}</small>
        </h2>
        <p class={starting ? 'high' : 'wrong'}>{t(starting ? 'nodeStarting' : 'unreachable')}</p>
      </section>
    )
  const common = hashAt(status, hashIndex)
  const [hash, index] = common ? [common, hashIndex] : [status.state_hash, status.applied_index]
  const behind = leader ? Math.max(0, leader.applied_index - status.applied_index) : 0
  return (
    <section class={`member ${status.role}`}>
      <h2>
        {status.node} <small>{t(status.role as Word)}</small>
      </h2>
      <Pairs
        of={[
          ['term', status.term],
          ['applied', integer(status.processed_index || status.applied_index)],
          ['lag', integer(behind)],
          [
            'stateHash',
            <span key="hash">
              <code>{hash.slice(0, 12)}</code> <small>@{index}</small>
            </span>,
          ],
          ['responseTime', ms(took_ms)],
          ['loopLag', ms(status.loop_lag_ms)],
          ['sockets', status.sockets],
          ['history', <HistoryState key="history" status={status} />],
        ]}
      />
      {(status.role === 'leader' ? status.hindrances : (status.stalls ?? [])).map((one) => (
        <p key={one} class="wrong">
          {one}
        </p>
      ))}
    </section>
  )
}

interface RunVerdict {
  valid: boolean
  passed: boolean
  violations: { [name: string]: unknown }[]
  figures: Record<string, { value: number; unit?: string; gate?: number; aim?: number }>
  notes: string[]
}

/** Viewer for the verdict.json of a `qaexchange chaos` run. */
function Verdict() {
  const [read, show] = useState<{ verdict?: RunVerdict; error?: string }>({})
  const open = async (file: File | undefined) => {
    if (!file) return
    try {
      const verdict = JSON.parse(await file.text()) as RunVerdict
      if (typeof verdict.passed !== 'boolean' || !verdict.figures) throw new Error(t('noVerdict'))
      show({ verdict })
    } catch {
      show({ error: `${file.name}: ${t('noVerdict')}` })
    }
  }
  const { verdict } = read
  return (
    <>
      <p class="dim">{t('aboutChaos')}</p>
      <label class="file">
        verdict.json
        <input class="hidden" type="file" accept=".json" onChange={(e) => open(e.currentTarget.files?.[0])} />
      </label>
      {read.error && <p role="alert">{read.error}</p>}
      {verdict && (
        <>
          <p class={verdict.passed ? 'good' : 'wrong'}>
            <b>{t(!verdict.valid ? 'runInvalid' : verdict.passed ? 'runPassed' : 'runFailed')}</b>
          </p>
          {verdict.violations.map((one, i) => (
            <p key={i} class="wrong">
              {Object.values(one).map(String).join(' · ')}
            </p>
          ))}
          {verdict.notes.map((one) => (
            <p key={one}>{one}</p>
          ))}
          <List
            name="figures"
            small
            rows={Object.entries(verdict.figures)}
            id={([name]) => name}
            columns={[
              { title: 'name', of: ([name]) => name.replaceAll('_', ' ') },
              { title: 'value', of: ([, one]) => one.value, show: ([, one]) => `${one.value} ${one.unit ?? ''}` },
              { title: 'atMost', of: ([, one]) => one.gate ?? one.aim },
            ]}
          />
        </>
      )}
    </>
  )
}
