/** Account rankings. Only users who may view all accounts see the ids of other accounts. */
import type { Ranked } from '../core/api'
import { useQuery } from '../core/queries'
import { integer } from '../core/format'
import { filter, href, route } from '../core/route'
import { accounts, hasPermission } from '../core/state'
import { t } from '../core/words'
import { moneyColumn, profitColumn, returnColumn } from '../parts/columns'
import { Choice, Page } from '../parts/Layout'
import { List } from '../parts/List'

const BY = [
  ['pnl', 'profit'],
  ['pnl_ratio', 'totalReturn'],
  ['volume', 'volume'],
  ['trade_count', 'trades'],
] as const

export default function Rankings() {
  const by = route.value.query.get('by') ?? 'pnl'
  const [from, to] = ['from', 'to'].map((name) => route.value.query.get(name) ?? '')
  const range = `${from && `&first_day=${from}`}${to && `&last_day=${to}`}`
  const { data, error } = useQuery<{ rankings: Ranked[]; total: number }>(
    `/api/data/statistics/rankings?rank_by=${by}&limit=100${range}`,
    15_000,
  )
  const dates = (['from', 'to'] as const).map((name) => (
    <label key={name} class="tools dim">
      {t(name === 'from' ? 'firstDay' : 'finalDay')}
      <input type="date" value={name === 'from' ? from : to} onChange={(e) => filter(name, e.currentTarget.value)} />
    </label>
  ))
  const linked = (one: Ranked) =>
    one.account_id && hasPermission('ViewAllAccounts') ? (
      <a href={href('admin', 'accounts', one.account_id)}>{one.account_id}</a>
    ) : (
      (one.account_id ?? '···')
    )
  const mine = (one: Ranked) => accounts.value.some((own) => own.account_id === one.account_id)
  return (
    <Page
      title="rankings"
      tools={
        <Choice
          label="sortBy"
          at={by}
          pick={(value) => filter('by', value)}
          of={BY.map(([value, word]) => [value, t(word)] as const)}
        />
      }
    >
      <p class="dim">
        {t('idleComeLast')} {!hasPermission('ViewAllAccounts') && t('aboutRankings')}
      </p>
      <List<Ranked>
        name="rankings"
        rows={data?.rankings}
        total={data?.total ?? 0}
        error={error}
        tools={dates}
        id={(one) => String(one.rank)}
        columns={[
          { title: 'rank', of: (o) => o.rank },
          ...(hasPermission('ViewUsers')
            ? [
                {
                  title: 'username' as const,
                  of: (o: Ranked) => (o.real_name ? `${o.real_name} (${o.username})` : o.username),
                },
              ]
            : []),
          { title: 'account', of: (o) => o.account_id, show: linked, tone: (o) => (mine(o) ? 'main' : 'dim') },
          profitColumn('profit', (o) => o.pnl),
          returnColumn('totalReturn', (o) => o.pnl_ratio),
          { title: 'trades', of: (o) => o.trade_count, rank: 2 },
          { title: 'volume', of: (o) => o.volume, show: (o) => integer(o.volume), rank: 2 },
          moneyColumn('fee', (o) => o.commission, 3),
        ]}
      />
    </Page>
  )
}
