/** Opening, closing and settling the whole market, for instruments with and without trading hours. */
import type { Instrument, Settlement, TradingDay } from '../../core/api'
import { useQuery } from '../../core/queries'
import { call } from '../../core/session'
import { hasPermission } from '../../core/state'
import { t } from '../../core/words'
import { confirming, isOutdated, type Preview } from './Consequences'

const POLL_MS = 300

/** Start continuous trading. This ends neither a suspension nor a halt. */
export async function openMarket(): Promise<string> {
  const { warning } = await call<{ warning?: string | null }>('POST', '/admin/market/open')
  return t(warning ? 'openedDuringHalt' : 'done')
}

export async function closeMarket(): Promise<string> {
  if (!confirm(t('confirmCloseMarket'))) return t('declined')
  await call('POST', '/admin/market/close')
  return t('done')
}

/** Return true if a calendar has a session left today, which would block the settlement. */
export const hasSessionsLeft = ({ calendars }: TradingDay): boolean =>
  calendars.some((one) => one.phase !== 'closed' || one.next_change_ns)

export const mayCloseMarket = (): boolean => hasPermission('SuspendResumeInstrument')

/**
 * Start the settlement of a day, ending its remaining sessions first if the user may do that.
 * If it would do more than `preview` showed, throw an Error that says whether the sessions have ended.
 */
export async function startSettlement(trading_day: string, preview?: Preview): Promise<Settlement> {
  const request = { trading_day, ...confirming(preview) }
  const now = await call<TradingDay>('GET', '/admin/session')
  let hasClosed = false
  try {
    if (now.trading_day === trading_day && hasSessionsLeft(now) && mayCloseMarket()) {
      if (request.preview_token) await call('POST', '/admin/settlement/preview', { ...request, limit: 1 })
      for (const exchange of new Set(now.calendars.map((calendar) => calendar.exchange_id)))
        await call('POST', `/admin/session/${exchange}`, { phase: 'closed' })
      hasClosed = true
    }
    return await call<Settlement>('POST', '/admin/settlement/execute', request)
  } catch (error) {
    throw isOutdated(error) ? new Error(t(hasClosed ? 'closedButNotSettled' : 'notSettled')) : error
  }
}

/** Settle a day and wait for the end. */
export async function settle(trading_day: string): Promise<void> {
  for (
    let { status } = await startSettlement(trading_day);
    status === 'running';
    { status } = await call<Settlement>('GET', `/admin/settlement/result/${trading_day}`)
  ) {
    await new Promise((done) => setTimeout(done, POLL_MS))
  }
}

/** Poll the instruments that are still listed. The terminal's copy follows only the one on screen. */
export function useInstruments(): { listed: Instrument[] | undefined; reload: () => void } {
  const { data, refetch } = useQuery<{ instruments: Instrument[] }>('/api/market/instruments?live=true', 3_000)
  return { listed: data?.instruments, reload: refetch }
}
