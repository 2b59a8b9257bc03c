/** The events of the cluster page. Only what a node reports is an event: a missed poll says nothing about who leads. */
import type { Cluster as Status, Election } from '../core/api'
import { fetchFromNode } from '../core/session'
import { t } from '../core/words'
import { Samples, type Outage } from './ClusterGraphs'

const TIMEOUT_MS = 5_000
const LAG_MS = 900 // how much later than the first node the others may respond
const EVENTS_KEPT = 100

export interface Poll {
  url: string
  status: Status | undefined
  starting: boolean
  took_ms: number
  at: number
}
interface Event {
  at: number
  text: () => string
  kind: 'leader' | 'none' | 'dead' | 'back'
  term?: number
}

/** Poll all nodes. Each is measured against the first that responds, because a slow browser delays them all. */
export async function pollAll(urls: string[]): Promise<Poll[]> {
  const from = performance.now()
  const round = new AbortController()
  const giveUp = () => round.abort()
  const timers = [setTimeout(giveUp, TIMEOUT_MS)]
  const poll = async (url: string): Promise<Poll> => {
    const { data, error } = await fetchFromNode<Status>(url, '/api/cluster', round.signal)
    const took_ms = performance.now() - from
    if (data) timers.push(setTimeout(giveUp, took_ms + LAG_MS))
    return { url, status: data, starting: error?.details['starting'] === true, took_ms, at: Date.now() }
  }
  const polls = await Promise.all(urls.map(poll))
  timers.forEach(clearTimeout)
  return polls
}

export const leaderOf = (alive: Status[]) =>
  alive.filter((one) => one.role === 'leader').sort((a, b) => b.term - a.term)[0]
/** Return the leader that the followers of the newest term name, if it is not one of the nodes that responded. */
export function namedLeader(alive: Status[]): string | undefined {
  const term = Math.max(...alive.map((one) => one.term))
  const name = alive.find((one) => one.term === term && one.leader)?.leader ?? undefined
  return alive.some((one) => one.node === name) ? undefined : name
}
export const hashAt = (status: Status, index: number) =>
  status.recent_hashes?.find((one) => Number(one.log_index) === index)?.state_hash
export const lasted = (election: Election | undefined) =>
  election?.without_leader_ms
    ? `${t('withoutLeader')} ${Math.max(0.01, election.without_leader_ms / 1000).toFixed(2)}\u00a0s`
    : ''

const winnerThenEarliest = (a: Election, b: Election) =>
  Number(b.role === 'leader') - Number(a.role === 'leader') || a.time_ns - b.time_ns

/** What the page has seen since it was opened, derived by comparing successive polls. */
export class Timeline {
  events: Event[] = []
  disagreements = 0
  compared = 0
  hashIndex = 0 // the newest log index for which all nodes have reported a state hash
  lostAt: number | undefined // when the nodes first reported that they have no leader
  /** The best report of each term's election. Every duration on the page comes from here. */
  readonly elections = new Map<number, Election>()
  readonly samples = new Samples()
  readonly names = new Map<string, string>()
  private clockOff_ms = 0 // how far this browser's clock is ahead of the leader's
  private leader: Status | undefined // as the last poll found it
  private announced: { node: string; term: number; leads: boolean } | undefined // the leader of the newest term seen
  private down = new Set<string>()

  record(seen: Poll[]): void {
    const now = Math.max(0, ...seen.filter((one) => one.status).map((one) => one.at)) || Date.now() // a timeout must not delay the sample
    for (const member of seen.flatMap((one) => one.status?.members ?? [])) this.names.set(member.api_url, member.name)
    for (const { url, status } of seen) {
      if (status) this.names.set(url, status.node)
      const name = this.names.get(url) ?? url
      if (!status && !this.down.has(url)) {
        this.down.add(url)
        this.note({ at: now, kind: 'dead', text: () => `${name} ${t('noResponse')}` })
      }
      if (status && this.down.delete(url))
        this.note({ at: now, kind: 'back', text: () => `${name} ${t('reachableAgain')}` })
    }
    const alive = seen.flatMap((one) => one.status ?? [])
    const [before, leader] = [this.announced, leaderOf(alive)]
    if (leader && leader.term > (before?.term ?? -1)) {
      this.note({
        at: now,
        kind: 'leader',
        term: before || this.lostAt ? leader.term : undefined,
        text: () => `${leader.node} ${t('isLeader')}, ${t('term')} ${leader.term}`,
      })
      this.announced = { node: leader.node, term: leader.term, leads: true }
    } else if (before?.leads && alive.some((one) => one.node === before.node && one.role !== 'leader')) {
      this.note({ at: now, kind: 'none', text: () => `${before.node} ${t('steppedDown')}` })
      before.leads = false
    }
    this.leader = leader
    if (alive.length) this.lostAt = leader || namedLeader(alive) ? undefined : (this.lostAt ?? now)
    if (leader?.now_ns) this.clockOff_ms = seen.find((one) => one.status === leader)!.at - leader.now_ns / 1e6
    this.samples.record(now, alive)
    this.compare(alive)
  }

  /** Fetch every node's elections if the leader's own is new. A node that was away learns of an election only later. */
  async fetchElections(seen: Poll[]): Promise<void> {
    if (this.leader ? this.elections.get(this.leader.term)?.role === 'leader' : this.elections.size) return
    const ask = async ({ url, took_ms }: Poll) => {
      const timeout = AbortSignal.timeout(Math.ceil(2 * took_ms) + LAG_MS)
      const { data } = await fetchFromNode<{ elections: Election[] }>(url, '/api/cluster/elections', timeout)
      return data?.elections.filter((one) => one.leader) ?? []
    }
    const reports = await Promise.all(seen.filter((one) => one.status).map(ask))
    const all = [...this.elections.values(), ...reports.flat()].sort(winnerThenEarliest)
    this.elections.clear()
    for (const one of all.toSorted((a, b) => a.term - b.term))
      if (!this.elections.has(one.term)) this.elections.set(one.term, one)
  }

  outages(): Outage[] {
    const past = [...this.elections.values()]
      .filter((one) => one.without_leader_ms)
      .map((one) => {
        const to = one.time_ns / 1e6 + this.clockOff_ms
        return { from: to - one.without_leader_ms!, to, label: lasted(one) }
      })
    return this.lostAt ? [...past, { from: this.lostAt, to: undefined, label: t('noLeader') }] : past
  }

  private note(event: Event): void {
    this.events = [event, ...this.events].slice(0, EVENTS_KEPT)
  }

  /** Nodes that have applied the same entry must have had the same state after it. */
  private compare(alive: Status[]): void {
    const common = (alive[0]?.recent_hashes ?? [])
      .map((one) => Number(one.log_index))
      .find((index) => alive.every((one) => hashAt(one, index)))
    this.hashIndex = common ?? 0
    const [first, ...others] = alive.flatMap((one) => hashAt(one, this.hashIndex) ?? [])
    this.compared += others.filter((hash) => hash === first).length
    this.disagreements += others.filter((hash) => hash !== first).length
  }
}
