/** Application frame: navigation, account selector, connection status, banners and user menu. */
import type { ComponentChildren } from 'preact'
import { useEffect, useLayoutEffect, useRef } from 'preact/hooks'
import type { Instrument } from '../core/api'
import { actionOf, isTyping } from '../core/keys'
import { hasEnded } from '../core/products'
import { preference, readPreference, savePreference, privateSignal } from '../core/storage'
import { theme, up } from '../core/theme'
import { showResult } from '../core/results'
import { go, href, route } from '../core/route'
import { leader, logOut, token, visiting } from '../core/session'
import { connect, connection } from '../core/socket'
import {
  account,
  accounts,
  announcements,
  clockSkewMs,
  instruments,
  hasPermission,
  mainContracts,
  me,
  ready,
  selectAccount,
} from '../core/state'
import { language, t, type Word } from '../core/words'
import { Button } from './Button'
import { BracketDialog } from './BracketDialog'
import { consoleGroups } from './consolePages'
import { ContestBar, ownContests } from './ContestBar'
import { Bell, RiskBanner, Toasts } from './Notifications'
import { PlaybackBar } from './PlaybackBar'
import { SecurityAlerts } from './SecurityAlerts'
import { Search } from './Search'
import { TabIcon } from './TabIcon'

type Entry = readonly [path: string, name: Word]
const TRADE: Entry[] = [
  ['market', 'market'],
  ['trade', 'terminal'],
  ['orders', 'orders'],
  ['trades', 'trades'],
  ['positions', 'positions'],
  ['account', 'funds'],
  ['cluster', 'cluster'],
]
/** A phone's tab bar has no room for these pages, so it lists them under More. */
const isFolded = ([path]: Entry) => path === 'trades' || path === 'cluster'
const MORE: Entry[] = [
  ['conditional', 'conditional'],
  ['batch', 'batch'],
  ['curve', 'curve'],
  ['statements', 'statements'],
  ['costs', 'costs'],
  ['rankings', 'rankings'],
  ['announcements', 'announcements'],
  ['query', 'query'],
  ['ctp', 'ctp'],
  ['me', 'settings'],
  ['words', 'glossary'],
]

const CLOCK_MS = 5_000
const DISMISSED_KEPT = 100
const dismissed = preference<readonly string[]>('dismissed-announcements', [])

export function Shell({ children }: { children: ComponentChildren }) {
  const search = useRef<HTMLInputElement>(null)
  useLayoutEffect(() => {
    // listen before the page shows, or the first keys are lost
    const press = (event: KeyboardEvent) => {
      const action = actionOf(event)
      if (event.defaultPrevented) return
      if (action !== 'search' && action !== 'notifications') {
        if (isTyping(event)) search.current?.focus() // the browser then puts the character there
        return
      }
      event.preventDefault()
      const bell = document.getElementById('bell')
      if (action === 'search') search.current?.focus()
      else {
        bell?.focus()
        bell?.click()
      }
    }
    addEventListener('keydown', press)
    return () => removeEventListener('keydown', press)
  }, [])
  useEffect(() => {
    // close open menus on Escape or a click outside
    const closeMenus = (except: Element | null) => {
      for (const menu of document.querySelectorAll('details.menu[open]'))
        if (menu !== except) menu.removeAttribute('open')
    }
    const point = (event: Event) => closeMenus((event.target as Element).closest('details.menu'))
    const press = (event: KeyboardEvent) => {
      if (event.key === 'Escape') closeMenus(null)
    }
    addEventListener('pointerdown', point)
    addEventListener('keydown', press)
    return () => {
      removeEventListener('pointerdown', point)
      removeEventListener('keydown', press)
    }
  }, [])
  const here = route.value.path.join('/')
  useEffect(() => {
    showResult('')
  }, [here])
  const link = (path: string) => ({
    href: path === 'trade' ? href('trade', defaultInstrument()) : `#/${path}`,
    'aria-current': here === path || here.startsWith(`${path}/`) ? ('page' as const) : undefined,
  })
  const entry = ([path, name]: readonly [string, Word, ...string[]]) => (
    <a key={path} {...link(path)}>
      {t(name)}
    </a>
  )
  const tab = ([path, name]: Entry) => (
    <a key={path} class={token.value && isFolded([path, name]) ? 'folded' : undefined} {...link(path)}>
      <TabIcon name={path} />
      {t(name)}
    </a>
  )
  const adminPages = consoleGroups().flatMap((group) => group.pages)
  const isStudent = !!ownContests.value?.length && !adminPages.length
  const tabs = TRADE.filter(([path]) => !isStudent || path !== 'cluster')
  const banner = announcements.value.find(
    (one) => (one.priority === 'urgent' || one.priority === 'high') && !dismissed.value.includes(one.announcement_id),
  )
  return (
    <>
      <a
        class="skip"
        href="#main"
        onClick={(e) => {
          e.preventDefault()
          document.getElementById('main')?.focus()
        }}
      >
        {t('skip')}
      </a>
      <header>
        <a class="brand" href="#/market">
          qaexchange
        </a>
        <nav aria-label={t('pages')}>
          {tabs
            .filter(
              ([path]) => token.value || path === 'cluster' || (visiting.value && ['market', 'trade'].includes(path)),
            )
            .map(tab)}
          {!!ownContests.value?.length && tab(['contest', 'contest'])}
          <details class="menu">
            <summary>
              <TabIcon name="more" />
              {t('moreMenu')}
            </summary>
            <div onClick={closeMenu}>
              <div class="phone-only">{token.value ? tabs.filter(isFolded).map(entry) : <Appearance />}</div>
              {MORE.filter(([path]) => token.value || path === 'words').map(entry)}
            </div>
          </details>
          {adminPages[0] && (
            <a class="console-link" {...link('admin')} href={`#/${adminPages[0][0]}`}>
              {t('administration')}
            </a>
          )}
          {adminPages.length > 0 && (
            <details class="menu console-menu">
              <summary>
                <TabIcon name="admin" />
                {t('administration')}
              </summary>
              <div onClick={closeMenu}>{adminPages.map(entry)}</div>
            </details>
          )}
        </nav>
        {(token.value || visiting.value) && <Search box={search} />}
        {accounts.value.length > 1 && (
          <select
            aria-label={t('account')}
            value={account.value?.account_id}
            onChange={(e) => selectAccount(e.currentTarget.value)}
          >
            {accounts.value.map((one) => (
              <option key={one.account_id} value={one.account_id}>
                {ownContests.value?.some((contest) => contest.account_id === one.account_id)
                  ? one.account_name
                  : `${one.account_name} · ${one.account_id}`}
              </option>
            ))}
          </select>
        )}
        {!token.value ? (
          <>
            <a class="button right" href="#/login">
              {t('login')}
            </a>
            <Appearance />
          </>
        ) : (
          <Connection />
        )}
        {token.value && <Bell />}
        {token.value && (
          <details class="menu right user">
            <summary>{(isStudent && ownContests.value?.[0]?.entrant_name) || me.value?.username}</summary>
            <div>
              <Appearance />
              <a href="#/me" onClick={closeMenu}>
                {t('settings')}
              </a>
              <Button label="logout" onClick={leave} />
            </div>
          </details>
        )}
      </header>
      {me.value && <SecurityAlerts />}
      {me.value && ready.value && <ContestBar />}
      {Math.abs(clockSkewMs.value) > CLOCK_MS && (
        <p class="news" role="status">
          {t('clockSkewWarning')} {(clockSkewMs.value / 1000).toFixed(0)} s
        </p>
      )}
      <PlaybackBar />
      {account.value && <RiskBanner />}
      <Toasts />
      <BracketDialog />
      {banner && (
        <p class={`news ${banner.priority}`} role="status">
          <a href="#/announcements">
            <b>{banner.title}</b> {banner.content}
          </a>{' '}
          <button
            type="button"
            class="quiet"
            aria-label={t('dismiss')}
            onClick={() => {
              dismissed.value = [...dismissed.value, banner.announcement_id].slice(-DISMISSED_KEPT)
            }}
          >
            ×
          </button>
        </p>
      )}
      <main id="main" tabIndex={-1}>
        {children}
      </main>
    </>
  )
}

/** Log out. The address goes too, because it may hold a search or an account's id. */
function leave(): void {
  location.replace(href('login'))
  void logOut()
}

const closeMenu = (event: Event) => {
  ;(event.currentTarget as HTMLElement).closest('details')?.removeAttribute('open')
}

/** Return the id of the main contract of an instrument's product. */
export function mainOf({ exchange_id, product }: Instrument): string | undefined {
  return [...mainContracts.value].find((id) => {
    const main = instruments.value.get(id)
    return main?.exchange_id === exchange_id && main.product === product
  })
}

const viewed = privateSignal<string | undefined>(undefined) // in this tab

export function rememberInstrument(id: string): void {
  viewed.value = id
  savePreference('instrument', id)
}

/** Return the last viewed instrument, its product's main contract if it has ended, or else the most traded one. */
export function defaultInstrument(): string {
  const kept = instruments.value.get(viewed.peek() ?? readPreference('instrument') ?? '')
  if (kept && hasEnded(kept)) return mainOf(kept) ?? kept.instrument_id
  if (kept) return kept.instrument_id
  return (
    [...instruments.value.values()].filter((one) => one.status === 'active').sort((a, b) => b.turnover - a.turnover)[0]
      ?.instrument_id ?? ''
  )
}

function Connection() {
  const name = leader.value.replace(/^https?:\/\//, '')
  return (
    <span id="link" role="status" class={`link ${connection.value}`} title={name}>
      {t(connection.value)}
      {connection.value === 'elsewhere' && (
        <button type="button" onClick={connect}>
          {t('reconnectHere')}
        </button>
      )}
    </span>
  )
}

export function NoAccount() {
  return (
    <p class="empty">
      {t('noAccount')} <a href={href('account')}>{t('openAccount')}</a>
      {!hasPermission('Trade') && ` ${t('noTrader')}`}
    </p>
  )
}

export function Appearance() {
  return (
    <div class="appearance">
      <button
        type="button"
        class="quiet"
        onClick={() => {
          language.value = language.value === 'zh' ? 'en' : 'zh'
        }}
      >
        {language.value === 'zh' ? 'English' : '中文'}
      </button>
      <Button
        label={theme.value === 'dark' ? 'light' : 'dark'}
        onClick={() => {
          theme.value = theme.value === 'dark' ? 'light' : 'dark'
        }}
      />
      <Button
        label={up.value === 'red' ? 'greenUp' : 'redUp'}
        onClick={() => {
          up.value = up.value === 'red' ? 'green' : 'red'
        }}
      />
    </div>
  )
}

export const openInstrument = (instrument_id: string): void => go('trade', instrument_id)
