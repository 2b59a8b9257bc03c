/** Entry point: routing, lazy loading of pages and startup. */
import { effect, signal } from '@preact/signals'
import { render, type ComponentType } from 'preact'
import { useEffect } from 'preact/hooks'
import './core/axis' // with `bars`, for the terminal and the reports; in a chunk of their own, they would cost a request
import './core/bars'
import { ignoreRepeatedCommands } from './core/buttons'
import { startReports } from './core/reports'
import { route } from './core/route'
import { about, retryImport, discover, shareLogin, sessionExpired, token, user, visiting } from './core/session'
import { startHeartbeat } from './core/socket'
import { account, start, prefetchBook, marketReady, me, ready, loadError } from './core/state'
import { startVisiting } from './core/visitor'
import { t } from './core/words'
import { ownContests } from './parts/ContestBar'
import { OfAccount } from './parts/OfAccount'
import { NoAccount, Shell } from './parts/Shell'
import './style.css'

type Pages = Readonly<Record<string, ComponentType<{ path: string[]; embedded?: boolean }>>>
const PARTS: Record<'terminal' | 'others' | 'tools' | 'console', () => Promise<Pages>> = {
  terminal: async () => ({ trade: (await import('./pages/Terminal')).default }),
  others: async () => (await import('./pages/all')).PAGES,
  tools: async () => (await import('./pages/tools')).PAGES,
  console: async () => (await import('./pages/console')).PAGES,
}
const PUBLIC_PAGES = ['cluster', 'words'] // pages that need no login
const MARKET_PAGES = ['trade', 'market', ''] // pages that render before the account data has loaded
const ACCOUNT_PAGES = ['orders', 'trades', 'positions', 'conditional', 'batch', 'curve', 'statements'] // pages that need an account
const TOOL_PAGES = ['announcements', 'batch', 'costs', 'curve', 'query', 'rankings', 'words'] // in a bundle of their own
const IDLE_MS = 2_000

const pages = signal<Pages>({})
const requested = new Set<string>()

async function load(part: keyof typeof PARTS): Promise<void> {
  if (requested.has(part)) return
  requested.add(part)
  const found = await retryImport(PARTS[part])
  pages.value = { ...pages.peek(), ...found }
}

function partOf(page: string): keyof typeof PARTS {
  if (page === 'trade') return 'terminal'
  if (TOOL_PAGES.includes(page)) return 'tools'
  return /^(contest$|ctp$|admin\/)/.test(page) ? 'console' : 'others'
}

function App() {
  const { path } = route.value
  const wanted = (path[0] === 'admin' ? path.slice(0, 2) : path.slice(0, 1)).join('/')
  const limited = me.value?.second_factor === 'missing' // the user must set up two-factor authentication first
  const visitor = visiting.value && !sessionExpired.value && MARKET_PAGES.includes(wanted)
  const name = visitor
    ? wanted || 'trade'
    : !token.value && !PUBLIC_PAGES.includes(wanted)
      ? 'login'
      : limited
        ? 'me'
        : wanted
  const part = partOf(name)
  useEffect(() => {
    void load(part)
  }, [part])
  const there = { terminal: 'trade', others: 'market', tools: 'batch', console: 'contest' }[part] in pages.value
  const Page = there ? (pages.value[name] ?? pages.value.market) : undefined
  if (name === 'login')
    return Page && (about.value !== undefined || !MARKET_PAGES.includes(wanted)) ? <Page path={path} /> : null
  const Login = pages.value.login
  const waits =
    !Page || (!limited && !PUBLIC_PAGES.includes(name) && !(MARKET_PAGES.includes(name) ? marketReady : ready).value)
  return (
    <Shell key={user.value}>
      {waits ? (
        <p class="empty">{loadError.value || t('connecting')}</p>
      ) : ACCOUNT_PAGES.includes(name) ? (
        <OfAccount>{account.value ? <Page path={path.slice(1)} /> : <NoAccount />}</OfAccount>
      ) : (
        <Page path={path.slice(name.split('/').length)}>{visitor && Login && <Login path={[]} embedded />}</Page>
      )}
    </Shell>
  )
}

render(<App />, document.getElementById('app')!)
shareLogin(!['login', 'register', 'forgot', 'reset'].includes(route.value.path[0] ?? ''))
startReports()
start()
startVisiting()
if (!token.value) void load('others') // the login form
startHeartbeat()
ignoreRepeatedCommands()
if (route.value.path[0] === 'trade') prefetchBook(route.value.path[1])
void discover()
// Load the remaining pages in the background, because the node that served this page may fail later.
setTimeout(() => {
  for (const part of ['terminal', 'others', 'tools'] as const) void load(part)
}, IDLE_MS)
effect(() => {
  if (ownContests.value?.length || me.value?.permissions.includes('ViewAllAccounts'))
    setTimeout(load, IDLE_MS, 'console')
})
