/** Toasts, the notification list behind the bell, and the banner of a margin call or liquidation. */
import { useLayoutEffect, useState } from 'preact/hooks'
import { useAccountRead } from '../core/accountRead'
import { formatTime } from '../core/format'
import {
  dismiss,
  markAllRead,
  notifications,
  setSound,
  sound,
  toasts,
  type Kind,
  type Notification,
} from '../core/notifications'
import { inLanguage, t } from '../core/words'
import { ownContests } from './ContestBar'

const FILTERS = ['all', 'fill', 'rejection', 'risk'] as const
const MARGIN_CALL_LEVELS = ['high', 'critical', 'liquidation']

const Text = ({ one }: { one: Notification }) =>
  one.link ? <a href={one.link}>{inLanguage(one.text)}</a> : <span>{inLanguage(one.text)}</span>

/** On a narrow page where toasts would cover Buy and Sell, return a top for them below the contract's name and price. */
function raisedTop(): number | undefined {
  const boxOf = (selector: string) => document.querySelector(selector)?.getBoundingClientRect()
  const buy = boxOf('.ticket .buy')
  if (!buy || !matchMedia('(width < 1080px)').matches || buy.top + buy.bottom <= innerHeight) return undefined
  return Math.max(0, boxOf('header')!.bottom, boxOf('.chart')?.top ?? 0) + 4
}

export function Toasts() {
  const [top, setTop] = useState<number>()
  useLayoutEffect(() => {
    if (!toasts.value.length) return
    const place = () => setTop(raisedTop())
    const size = new ResizeObserver(place) // also when the terminal opens
    place()
    size.observe(document.body)
    addEventListener('scroll', place, true)
    return () => {
      size.disconnect()
      removeEventListener('scroll', place, true)
    }
  }, [toasts.value])
  return (
    <div class="notices" style={top ? { top: `${top}px`, bottom: 'auto' } : {}} role="status">
      {toasts.value.map((one) => (
        <p key={one.id} class={one.isError ? 'wrong' : ''}>
          <Text one={one} />{' '}
          <button type="button" class="quiet" aria-label={t('dismiss')} onClick={() => dismiss(one)}>
            ×
          </button>
        </p>
      ))}
    </div>
  )
}

export function Bell() {
  const [open, setOpen] = useState(false)
  const [only, filter] = useState<Kind | 'all'>('all')
  const unread = notifications.value.filter((one) => one.unread)
  const shown = notifications.value.filter((one) => only === 'all' || one.kind === only)
  return (
    <details
      class="menu right bell"
      onToggle={(e) => {
        setOpen(e.currentTarget.open)
        if (e.currentTarget.open) toasts.value = []
        else markAllRead()
      }}
    >
      <summary id="bell" aria-label={`${t('notifications')} ${unread.length}`} title={t('notifications')}>
        <svg viewBox="0 0 16 16" aria-hidden="true">
          <path d="M8 1a4 4 0 0 0-4 4v3l-2 4h12l-2-4V5a4 4 0 0 0-4-4zM6 13a2 2 0 0 0 4 0z" />
        </svg>
        {unread.length > 0 && <b class={unread.some((one) => one.isError) ? 'wrong' : ''}>{unread.length}</b>}
      </summary>
      {open && (
        <div>
          <div class="ends">
            <div class="choice" role="group" aria-label={t('filter')}>
              {FILTERS.map((one) => (
                <button key={one} type="button" aria-pressed={only === one} onClick={() => filter(one)}>
                  {t(one === 'fill' ? 'fills' : one === 'rejection' ? 'rejected' : one)}
                </button>
              ))}
            </div>
            <label>
              <input type="checkbox" checked={sound.value} onChange={(e) => setSound(e.currentTarget.checked)} />{' '}
              {t('sound')}
            </label>
          </div>
          <ol tabIndex={0} aria-label={t('notifications')}>
            {shown.map((one) => (
              <li key={one.id} class={`${one.isError ? 'wrong' : ''} ${one.unread ? 'unread' : ''}`}>
                <small>{formatTime(one.time_ms * 1e6, 'moment')}</small>
                <Text one={one} />
              </li>
            ))}
          </ol>
          {!shown.length && <p class="empty">{t('nothing')}</p>}
        </div>
      )}
    </details>
  )
}

/** Stays while the selected account has a margin call, is locked by its loss limit, or is being liquidated. */
export function RiskBanner() {
  const account = useAccountRead()
  if (!account) return null
  const isLocked = account.rules?.loss_locked
  if (!isLocked && !account.liquidating && !MARGIN_CALL_LEVELS.includes(account.risk_level ?? '')) return null
  const isInContest = ownContests.value?.some((one) => one.account_id === account.account_id) // it takes no deposits
  const marginCall = isInContest ? 'contestMarginCallBanner' : 'marginCallBanner'
  return (
    <p class="news high" id="risk" role="alert">
      {t(account.liquidating ? 'liquidationBanner' : isLocked ? 'lossLockBanner' : marginCall)}
    </p>
  )
}
