/** The status that each member reports about itself. */
import { useEffect, useState } from 'preact/hooks'
import type { Cluster } from './api'
import { fetchStatus } from './session'

/** Poll the members at these URLs. The status of one that does not respond is undefined. */
export function useStatuses(urls: string[], every_ms: number): (Cluster | undefined)[] {
  const [statuses, setStatuses] = useState<(Cluster | undefined)[]>([])
  useEffect(() => {
    const poll = () => {
      if (!document.hidden) void Promise.all(urls.map((url) => fetchStatus(url, every_ms))).then(setStatuses)
    }
    const timer = setInterval(poll, every_ms)
    poll()
    return () => clearInterval(timer)
  }, [urls.join()])
  return statuses
}
