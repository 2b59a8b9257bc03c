/** The rule for a silent node: ask another node who leads, and move if it names a leader of a newer term. */
import type { Leader } from './api'

export const SHORT_SILENCE_MS = 200
const INTERVAL_MIN_MS = 250 // between two questions; it grows with the silence
const INTERVAL_MAX_MS = 1_000
const PATIENCE_MIN_MS = 400 // for an answer, beyond the requested wait; it doubles after a failure
const PATIENCE_MAX_MS = 2_000
const HEALTH_CHECK_MS = 30_000 // this long after an election, a proxy is assumed to avoid the old leader

/** A presumed leader, and the last term that the page has seen. */
export type Target = {
  url: string
  term: number
  isTermCurrent: boolean // false if a newer term alone does not prove that this node has been replaced
  identity: string // of the exchange that the term belongs to; empty if unknown
}
type Move = (url: string, term: number) => void

const inquiries = new Map<string, Set<Move>>() // everything that waits for the same node shares the questions

export const pause = (ms: number) => new Promise((done) => setTimeout(done, ms))

/** Return true if two identities differ. A missing one is unknown, and fits every exchange. */
export function isAnotherExchange(known: string, reported: string | null | undefined): boolean {
  return Boolean(known && reported) && known !== reported
}

/** Ask the witnesses about a silent node, and call `move` if it has been replaced. Return a function that stops. */
export function inquire(target: Target, witnesses: string[], move: Move): () => void {
  const key = JSON.stringify(target)
  const waiters = inquiries.get(key) ?? new Set<Move>()
  waiters.add(move)
  if (!inquiries.has(key)) {
    inquiries.set(key, waiters)
    void askInTurn(target, witnesses, waiters).finally(() => inquiries.delete(key))
  }
  return () => waiters.delete(move)
}

async function askInTurn({ url, term, isTermCurrent, identity }: Target, witnesses: string[], waiters: Set<Move>) {
  const began = Date.now()
  let turn = Math.floor(Math.random() * witnesses.length)
  let patience = PATIENCE_MIN_MS
  let wait = 0
  while (waiters.size && witnesses.length) {
    const askedAt = Date.now()
    const interval = Math.min(Math.max(INTERVAL_MIN_MS, Math.round((askedAt - began) / 2)), INTERVAL_MAX_MS)
    const witness = witnesses[turn % witnesses.length]!
    const answer = await ask(witness, term, wait, patience)
    if (isAnotherExchange(identity, answer?.exchange_identity)) {
      witnesses = witnesses.filter((other) => other !== witness) // its terms count other elections
      continue
    }
    if (answer?.leader && answer.term >= term) {
      // Behind a proxy, an election that an idle page missed long ago says nothing about this silence.
      const isLongAgo = answer.url === null && answer.age_ms > HEALTH_CHECK_MS
      const isReplaced = (isTermCurrent && answer.term > term && !isLongAgo) || answer.follower_urls.includes(url)
      term = answer.term
      isTermCurrent = true
      if (isReplaced && answer.url !== url) {
        for (const move of [...waiters]) move(answer.url ?? witness, term)
        return
      }
    } else turn++
    if (!answer) patience = Math.min(2 * patience, PATIENCE_MAX_MS)
    await pause(askedAt + wait - Date.now()) // a crowded node answers without waiting
    wait = interval
  }
}

async function ask(url: string, term: number, wait: number, patience: number): Promise<Leader | null> {
  try {
    const response = await fetch(`${url}/api/cluster/leader?after_term=${term}&wait_ms=${wait}`, {
      cache: 'no-store', // the browser would otherwise queue equal questions of several tabs
      signal: AbortSignal.timeout(wait + patience),
    })
    return ((await response.json()) as { data: Leader | null }).data
  } catch {
    return null
  }
}
