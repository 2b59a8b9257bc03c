/** Risk administration: risk levels, alerts, liquidations and the insurance fund. */
import type { Alert, Contest, Liquidation, MarginSummary, RiskParameters, RiskRow } from '../../core/api'
import { callOnce, resultText } from '../../core/idempotency'
import { useQuery, useChannel } from '../../core/queries'
import { formatTime, money, percent } from '../../core/format'
import { remarkText } from '../../core/remarks'
import { filter, href, route } from '../../core/route'
import { call } from '../../core/session'
import { contestsPath, hasPermission } from '../../core/state'
import { t, type Word } from '../../core/words'
import { moneyColumn, profitColumn } from '../../parts/columns'
import { Form, type Field } from '../../parts/Form'
import { Choice, Page, Pairs, Panel } from '../../parts/Layout'
import { List, type Column } from '../../parts/List'
import { useConfirmedChange } from '../../parts/Previews'
import { AccountPicker, isWholeAccountId } from './AccountPicker'
import { badgeColumn } from './Badge'
import { Debtors, Fund, useFund } from './Fund'
import { personColumn } from './People'
import { RecordForm, type Edit } from './RecordForm'

const EVERY_MS = 2_000
const RULES = '/admin/risk/parameters'
export const LEVELS = ['normal', 'elevated', 'high', 'critical', 'liquidation'] as const
const PERCENTS = [
  'elevated_percent',
  'high_percent',
  'critical_percent',
  'liquidation_percent',
  'release_percent',
] as const
const NAMES = {
  elevated_percent: 'elevated',
  high_percent: 'high',
  critical_percent: 'critical',
  liquidation_percent: 'liquidation',
  release_percent: 'releaseLevel',
} as const

const ruleFields = (rules: RiskParameters): Field[] =>
  PERCENTS.map((name) => ({ name, label: NAMES[name], type: 'number', value: rules[name], unit: '%' }))

const callOffLink = ({ liquidating, account_id }: RiskRow) =>
  liquidating && (
    <a href={`${href('admin', 'corrections')}?kind=liquidation&account_id=${account_id}`}>{t('callOffShort')}</a>
  )

export default function Risk() {
  const level = route.value.query.get('level') ?? ''
  const contest = route.value.query.get('contest') ?? ''
  const contests = useQuery<{ contests: Contest[] }>(contestsPath()).data?.contests ?? []
  const { data: accounts, error } = useQuery<{ accounts: RiskRow[]; total: number }>(
    `/admin/risk/accounts?page_size=200&riskiest_first=true&contest_id=${encodeURIComponent(contest)}${level && `&risk_level=${level}`}`,
    EVERY_MS,
  )
  const { data: sums } = useQuery<MarginSummary>('/admin/risk/margin-summary', EVERY_MS)
  const alerts = useQuery<{ alerts: Alert[] }>('/admin/risk/alerts?page_size=50')
  const liquidations = useQuery<{ liquidations: Liquidation[] }>('/admin/risk/liquidation?page_size=50')
  useChannel('risk', () => {
    alerts.refetch()
    liquidations.refetch()
  })
  const { data: rules, refetch } = useQuery<RiskParameters>(RULES, 5_000)
  const { data: fund, error: fundError, refetch: refetchFund } = useFund(5_000)
  const [dialog, sendChange] = useConfirmedChange(t('riskRules'), NAMES)
  const saveRules = async ({ changes }: Edit<RiskParameters>) => {
    const result = await sendChange(RULES, changes)
    refetch()
    return result ? t('done') : t('nothingChanged')
  }
  const contestColumn: Column<RiskRow> = {
    title: 'contest',
    of: (row) => contests.find((one) => one.contest_id === row.contest_id)?.name,
    rank: 2,
  }
  return (
    <Page
      title="risk"
      tools={
        <Choice
          label="riskLevel"
          at={level}
          pick={(value) => filter('level', value)}
          of={[['', t('all')], ...LEVELS.map((one) => [one, `${t(one)} ${sums?.by_level[one] ?? ''}`] as const)]}
        />
      }
    >
      {sums && (
        <Pairs
          of={[
            ['accounts', sums.total_accounts],
            ['balance', money(sums.total_balance)],
            ['margin', money(sums.total_margin_used)],
            ['riskRatio', percent(sums.risk_ratio)],
            ['highRisk', sums.high_risk_count, sums.high_risk_count ? 'wrong' : ''],
            ['criticalRisk', sums.critical_risk_count, sums.critical_risk_count ? 'wrong' : ''],
          ]}
        />
      )}
      {fund && <Debtors fund={fund} changed={refetchFund} />}
      <List<RiskRow>
        name="risk"
        pageSize={12}
        rows={accounts?.accounts}
        total={accounts?.total ?? 0}
        error={error || fundError}
        tools={
          contests.length > 0 && (
            <select
              aria-label={t('contest')}
              value={contest}
              onChange={(e) => filter('contest', e.currentTarget.value)}
            >
              <option value="">{t('allAccounts')}</option>
              {contests.map((one) => (
                <option key={one.contest_id} value={one.contest_id}>
                  {one.name}
                </option>
              ))}
            </select>
          )
        }
        id={(one) => one.account_id}
        actions={accounts?.accounts.some((one) => one.liquidating) ? callOffLink : undefined}
        columns={[
          personColumn<RiskRow>('account', (o) => o.account_id),
          ...(contests.length ? [contestColumn] : []),
          {
            title: 'riskRatio',
            of: (o) => o.risk_ratio,
            show: (o) => percent(o.risk_ratio),
            tone: (o) => o.risk_level,
          },
          {
            ...badgeColumn<RiskRow>(
              'riskLevel',
              (o) => t(o.liquidating ? 'liquidating' : (o.risk_level as Word)),
              (o) => (o.liquidating ? 'wrong' : o.risk_level),
            ),
            rank: 2,
          },
          {
            title: 'paymentNeeded',
            of: (o) => o.payment_needed,
            show: (o) => money(o.payment_needed),
            tone: (o) => (o.payment_needed ? 'wrong' : 'dim'),
          },
          {
            title: 'available',
            of: (o) => o.available,
            show: (o) => money(o.available),
            tone: (o) => (o.available < 0 ? 'wrong' : ''),
            rank: 2,
          },
          moneyColumn('balance', (o) => o.balance, 2),
          moneyColumn('margin', (o) => o.margin_used, 3),
          profitColumn('positionProfit', (o) => o.unrealized_pnl, 3),
        ]}
      />
      <p class="dim">
        {t('aboutPayment')} {accounts?.accounts.some((one) => one.contest_id) && t('aboutEntrantsRisk')}
      </p>
      <Panel title="alerts" wide>
        <List
          name="alerts"
          pageSize={10}
          small
          rows={alerts.data?.alerts}
          error={alerts.error}
          id={(one) => one.alert_id}
          columns={[
            { title: 'time', of: (o) => formatTime(o.time_ns, 'moment') },
            personColumn<Alert>('account', (o) => o.account_id),
            {
              title: 'riskLevel',
              of: (o) => `${t(o.previous_level as Word)} → ${t(o.risk_level as Word)}`,
              tone: (o) => o.risk_level,
            },
            { title: 'riskRatio', of: (o) => o.risk_ratio, show: (o) => percent(o.risk_ratio) },
          ]}
        />
      </Panel>
      <Panel title="liquidations" wide>
        <List<Liquidation>
          name="liquidations"
          pageSize={10}
          small
          rows={liquidations.data?.liquidations}
          error={liquidations.error}
          id={(one) => one.liquidation_id}
          columns={[
            { title: 'time', of: (o) => formatTime(o.started_at_ns, 'moment') },
            personColumn<Liquidation>('account', (o) => o.account_id),
            { title: 'status', of: (o) => t(o.status as Word) },
            { title: 'closedLots', of: (o) => o.closed_volume },
            moneyColumn('loss', (o) => o.loss),
            { title: 'reason', of: (o) => remarkText(o.reason), rank: 2 },
          ]}
        />
      </Panel>
      <div class="panels">
        {rules && !hasPermission('ModifyInstrument') && (
          <Panel title="riskRules">
            <Pairs of={PERCENTS.map((name) => [NAMES[name], `${rules[name]}%`])} />
          </Panel>
        )}
        {rules && hasPermission('ModifyInstrument') && (
          <Panel title="riskRules">
            <RecordForm
              record={rules}
              fields={ruleFields}
              read={() => call<RiskParameters>('GET', RULES)}
              save={saveRules}
            />
            {dialog}
          </Panel>
        )}
        {fund && <Fund fund={fund} changed={refetchFund} />}
        <Panel title="forceLiquidate">
          <p class="dim">{t('aboutLiquidate')}</p>
          <Liquidate />
        </Panel>
      </div>
    </Page>
  )
}

/** Forced liquidation. The account id must be typed a second time to confirm. */
function Liquidate() {
  const named = route.value.query.get('account') ?? ''
  return (
    <>
      <AccountPicker initial={named} changed={(text) => filter('account', text)} />
      {isWholeAccountId(named) && (
        <Form
          key={named}
          action="forceLiquidate"
          danger={named}
          fields={[{ name: 'reason', label: 'reason' }]}
          send={async ({ reason }) => {
            return resultText(await callOnce('/admin/risk/force-liquidate', { account_id: named, reason }))
          }}
        />
      )}
    </>
  )
}
