/** Shows whether a node has the whole history. Only the node itself knows that. */
import type { Cluster } from '../core/api'
import { useStatuses } from '../core/members'
import { t } from '../core/words'

const EVERY_MS = 2_000

export function HistoryState({ status }: { status: Cluster }) {
  if (!status.history_gaps.length) return <span>{t('historyComplete')}</span>
  return <span class="high">{t(status.history_fetching ? 'historyFetching' : 'historyIncomplete')}</span>
}

/** The history state of the member at `url`, polled from that member. */
export function MemberHistory({ url }: { url: string }) {
  const [status] = useStatuses([url], EVERY_MS)
  return status?.applied_index ? <HistoryState status={status} /> : null
}
