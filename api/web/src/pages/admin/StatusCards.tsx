/** The cards at the top of the Overview. Each gives a verdict, and links to the page that deals with it. */
import type { ComponentChildren } from 'preact'
import type { Cluster, MarginSummary, RiskRow, TradingDay } from '../../core/api'
import { formatTime, money, percent } from '../../core/format'
import { useStatuses } from '../../core/members'
import { useQuery } from '../../core/queries'
import { href } from '../../core/route'
import { language, quorum, t, type Word } from '../../core/words'
import { largestDebtsFirst, useFund } from './Fund'
import { Person } from './People'
import { PROBLEMS_ZH } from './problemWords'

const NAMED_MAX = 3
const RISKIEST_MS = 15_000
const PROBLEMS_MS = 5_000
const SESSION_MS = 5_000
const TONES: Record<string, string> = { critical: 'wrong', warning: 'high' }

type Verdict = readonly [text: string, tone: 'good' | 'high' | 'wrong']

interface Props {
  title: Word
  page: 'nodes' | 'risk' | 'settlement'
  verdict: Verdict | undefined // undefined while loading
  error: string
  children: ComponentChildren
}

/** A card whose data cannot be read says so, because an old "No problems" would mislead. */
function Card({ title, page, verdict, error, children }: Props) {
  const [text, tone] = error ? [t('statusUnknown'), 'wrong'] : (verdict ?? ['…', 'dim'])
  return (
    <section class="panel card" aria-label={t(title)}>
      <h2>
        {t(title)} <a href={href('admin', page)}>{t(page)} →</a>
      </h2>
      <p class={`verdict ${tone}`}>
        <b>{text}</b>
      </p>
      {error ? <p role="alert">{error}</p> : children}
    </section>
  )
}

function Problem({ kind, severity, text, node }: NonNullable<Cluster['problems']>[number]) {
  const prefix = node ? `${node}: ` : ''
  const tone = TONES[severity] ?? 'dim'
  const summary = language.value === 'zh' && PROBLEMS_ZH[kind]
  if (!summary)
    return (
      <p lang="en" class={tone}>
        {prefix + text}
      </p>
    )
  return (
    <details>
      <summary class={tone}>{prefix + summary}</summary>
      <p lang="en">{text}</p>
    </details>
  )
}

/** Each node knows only its own problems, and several may report the same one. */
export function ClusterCard({ cluster, error }: { cluster: Cluster | undefined; error: string }) {
  const urls = cluster?.members.filter((member) => member.name !== cluster.node).map((member) => member.api_url) ?? []
  const reported = [cluster, ...useStatuses(urls, PROBLEMS_MS)].flatMap((status) => status?.problems ?? [])
  const problems = [...new Map(reported.map((problem) => [`${problem.node} ${problem.text}`, problem])).values()]
  const faults = problems.filter(({ severity }) => severity in TONES) // a notice needs no action
  const isCritical = faults.some(({ severity }) => severity === 'critical')
  let verdict: Verdict = [t('noProblems'), 'good']
  if (faults.length) verdict = [t('problemCount', faults.length), isCritical ? 'wrong' : 'high']
  return (
    <Card title="cluster" page="nodes" verdict={cluster && verdict} error={error}>
      {cluster && <p class="dim">{quorum(cluster.quorum, cluster.reachable, cluster.in_sync)}</p>}
      {problems.map((problem) => (
        <Problem {...problem} />
      ))}
    </Card>
  )
}

/** An account without positions has the level `normal` whatever it owes, so the debtors come from the fund. */
export function RiskCard({ summary, error }: { summary: MarginSummary | undefined; error: string }) {
  const count = summary ? summary.high_risk_count + summary.critical_risk_count : 0
  const { data: fund, error: fundError } = useFund(RISKIEST_MS)
  const { data: riskiest } = useQuery<{ accounts: RiskRow[] }>(
    count ? `/admin/risk/accounts?riskiest_first=true&page_size=${Math.min(count, NAMED_MAX)}` : undefined,
    RISKIEST_MS,
  )
  const debtors = fund ? largestDebtsFirst(fund).slice(0, NAMED_MAX) : []
  let verdict: Verdict = [t('nobodyAtRisk'), 'good']
  if (count) verdict = [t('atRiskCount', count), summary!.critical_risk_count ? 'wrong' : 'high']
  if (fund?.total) verdict = [t('debtorCount', fund.total), 'wrong']
  return (
    <Card title="accountsAtRisk" page="risk" verdict={summary && fund && verdict} error={error || fundError}>
      {summary && !count && fund?.total === 0 && <p class="dim">{t('aboutNobodyAtRisk')}</p>}
      {debtors.map(({ account_id, debt }) => (
        <p key={account_id} class="entry">
          <Person id={account_id} />
          <span class="wrong">{t('owes', money(debt))}</span>
        </p>
      ))}
      {fund && fund.total > 1 && <p class="dim">{t('debtTotal', money(fund.debts))}</p>}
      {debtors.length > 0 && count > 0 && <p>{t('atRiskCount', count)}</p>}
      {riskiest?.accounts.map((account) => (
        <p key={`ratio ${account.account_id}`} class="entry">
          <Person id={account.account_id} />
          <span class={account.risk_level}>
            {account.liquidating ? t('liquidating') : percent(account.risk_ratio, 1)}
          </span>
        </p>
      ))}
    </Card>
  )
}

function settlementVerdict(day: TradingDay, isOverdue: boolean): Verdict {
  const date = day.trading_day ?? '–'
  if (day.settling) return [t('dayIsSettling', date), 'high']
  if (isOverdue) return [t('dayIsOverdue', date), 'wrong']
  return [t('dayIsOpen', date), 'good']
}

export function SettlementCard({ isOverdue }: { isOverdue: boolean }) {
  const { data: day, error } = useQuery<TradingDay>('/admin/session', SESSION_MS)
  const minute = (time_ns: number) => formatTime(time_ns, 'moment').slice(0, -3)
  let next = day?.settles_at_ns ? t('settlesAt', minute(day.settles_at_ns)) : t('settlesByHand')
  if (isOverdue) next = t('settlementOverdue')
  return (
    <Card title="tradingDay" page="settlement" verdict={day && settlementVerdict(day, isOverdue)} error={error}>
      {day && !day.settling && <p>{next}</p>}
      {day && <p class="dim">{day.began_ns ? t('lastSettledAt', minute(day.began_ns)) : t('noSettledDay')}</p>}
    </Card>
  )
}
