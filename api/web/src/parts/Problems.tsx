/** The current problems of all nodes, in the words of `qaexchange doctor`. Each node knows only its own. */
import { useEffect, useState } from 'preact/hooks'
import type { Cluster } from '../core/api'
import { useQuery } from '../core/queries'
import { fetchStatus } from '../core/session'
import { Panel } from './Layout'

const EVERY_MS = 5_000
const TONES: Record<string, string> = { critical: 'wrong', warning: 'high' }

export function Problems() {
  const { data } = useQuery<Cluster>('/api/cluster', EVERY_MS)
  const [others, setOthers] = useState<(Cluster | undefined)[]>([])
  const urls = data?.members.filter((member) => member.name !== data.node).map((member) => member.api_url) ?? []
  useEffect(() => {
    const poll = () => {
      if (!document.hidden) void Promise.all(urls.map((url) => fetchStatus(url, EVERY_MS))).then(setOthers)
    }
    const timer = setInterval(poll, EVERY_MS)
    poll()
    return () => clearInterval(timer)
  }, [urls.join()])
  const severities = new Map<string, string>() // by line, because several nodes may report the same problem
  for (const { node, text, severity } of [data, ...others].flatMap((status) => status?.problems ?? []))
    severities.set(node ? `${node}: ${text}` : text, severity)
  if (!severities.size) return null
  return (
    <Panel title="currentProblems">
      {[...severities].map(([line, severity]) => (
        <p key={line} lang="en" class={TONES[severity]} style={{ overflowWrap: 'anywhere' }}>
          {line}
        </p>
      ))}
    </Panel>
  )
}
