/** The clock of a recording that is being played. Administrators also get its controls. */
import { signal } from '@preact/signals'
import { useEffect } from 'preact/hooks'
import type { Playback } from '../core/api'
import { formatTime } from '../core/format'
import { holdButton } from '../core/buttons'
import { callOnce } from '../core/idempotency'
import { notify } from '../core/notifications'
import { call } from '../core/session'
import { hasPermission } from '../core/state'
import { t } from '../core/words'

const [ACTIVE_MS, IDLE_MS] = [1_000, 10_000] // polling intervals
const SPEEDS = [0.5, 1, 2, 5, 10, 30, 60, 300, 0] // 0: as fast as possible
const STEPS = [1, 10, 60] // seconds

export const playback = signal<Playback | undefined>(undefined)
export const isActive = (now: Playback | undefined): boolean => now?.state === 'playing' || now?.state === 'paused'
let requests = 0
let shown = 0 // the number of the request whose response is shown

/** Send a request whose response is the playback's status. A response that a later one has overtaken is dropped. */
async function request(method: string, path: string, body?: object): Promise<void> {
  const number = ++requests
  const status = await (path.endsWith('/step') ? callOnce<Playback>(path, body!) : call<Playback>(method, path, body))
  if (number < shown) return
  shown = number
  playback.value = status
}

export const controlPlayback = (action: string, body?: object): Promise<void> =>
  request('POST', `/admin/playback/${action}`, body)

export function PlaybackBar() {
  const now = playback.value
  useEffect(() => {
    const poll = () => {
      if (!document.hidden) request('GET', '/api/market/playback').catch(() => {})
    }
    const timers = [setTimeout(poll, ACTIVE_MS / 2), setInterval(poll, isActive(now) ? ACTIVE_MS : IDLE_MS)] // after the requests that the first paint needs
    return () => timers.forEach(clearTimeout)
  }, [isActive(now)])
  if (!now || !(isActive(now) || now.recorded_time)) return null
  const control = (action: string, body?: object) =>
    holdButton(() => controlPlayback(action, body)).catch((error: Error) =>
      notify('other', () => error.message, { isError: true }),
    )
  const speedName = (speed: number) => (speed ? `${speed}×` : t('fullSpeed'))
  return (
    <div class="playback" role="group" aria-label={t('recording')}>
      <b title={now.name}>{t('recording')}</b>
      <time>{formatTime(now.time_ns, 'moment')}</time>
      <progress aria-label={t('recording')} max={now.end_ns! - now.start_ns!} value={now.time_ns! - now.start_ns!} />
      <span class={now.problem ? 'wrong' : 'dim'}>
        {now.problem ||
          (now.state === 'playing'
            ? speedName(now.speed)
            : t(now.state === 'paused' ? 'playbackPaused' : 'playbackEnded'))}
      </span>
      {isActive(now) && hasPermission('ModifyInstrument') && (
        <>
          <button type="button" onClick={() => control(now.state === 'paused' ? 'resume' : 'pause')}>
            {t(now.state === 'paused' ? 'resumePlayback' : 'pausePlayback')}
          </button>
          {STEPS.map((seconds) => (
            <button
              key={seconds}
              type="button"
              class="quiet"
              title={t('stepPlayback', seconds)}
              onClick={() => control('step', { seconds })}
            >
              +{seconds} s
            </button>
          ))}
          <select
            aria-label={t('playbackSpeed')}
            value={now.speed}
            onChange={(e) => control('speed', { speed: Number(e.currentTarget.value) })}
          >
            {[...new Set([...SPEEDS, now.speed])].map((speed) => (
              <option key={speed} value={speed}>
                {speedName(speed)}
              </option>
            ))}
          </select>
        </>
      )}
    </div>
  )
}
