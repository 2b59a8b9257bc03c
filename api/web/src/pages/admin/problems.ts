/** The current problems of all nodes, in the words of `qaexchange doctor`. Each node knows only its own. */
import { useEffect, useState } from 'preact/hooks'
import type { Cluster } from '../../core/api'
import { fetchStatus } from '../../core/session'

const EVERY_MS = 5_000

/** Return the problems in one node's status, and those that the other members report. */
export function useProblems(cluster: Cluster | undefined): { line: string; severity: string }[] {
  const [others, setOthers] = useState<(Cluster | undefined)[]>([])
  const urls = cluster?.members.filter((member) => member.name !== cluster.node).map((member) => member.api_url) ?? []
  useEffect(() => {
    const poll = () => {
      if (!document.hidden) void Promise.all(urls.map((url) => fetchStatus(url, EVERY_MS))).then(setOthers)
    }
    const timer = setInterval(poll, EVERY_MS)
    poll()
    return () => clearInterval(timer)
  }, [urls.join()])
  const severities = new Map<string, string>() // by line, because several nodes may report the same problem
  for (const { node, text, severity } of [cluster, ...others].flatMap((status) => status?.problems ?? []))
    severities.set(node ? `${node}: ${text}` : text, severity)
  return [...severities].map(([line, severity]) => ({ line, severity }))
}
