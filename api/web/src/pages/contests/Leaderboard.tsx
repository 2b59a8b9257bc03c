/** A contest's standings: live, at a day's settlement, or the frozen result of a round. */
import type { Contest, Leaderboard as Board, Standing } from '../../core/api'
import { formatTime, money, percent, signed, trend } from '../../core/format'
import { useQuery } from '../../core/queries'
import { runAction } from '../../core/results'
import { filter, go, href, route } from '../../core/route'
import { download } from '../../core/session'
import { language, t } from '../../core/words'
import { moneyColumn, profitColumn } from '../../parts/columns'
import { List, type Column } from '../../parts/List'
import { EVERY_MS, nameOf, returnText, standingsName } from './standings'
import { exportTotals, Totals } from './Totals'

/** A student sees this many rows and their own. The node shares them among all open pages. */
const TOP = 100

/** Download standings as the server's CSV file. `query` selects a day or a round. */
export const exportResult = (contest: Contest, query = ''): Promise<void> =>
  runAction(async () => {
    const name = `${contest.name} ${query.startsWith('day=') ? query.slice(4) : t('roundNumber', query.slice(6) || contest.round)}.csv`
    await download(`/admin/contests/${contest.contest_id}/result?language=${language.value}&${query}`, name)
  })

export function Leaderboard({ contest, organiser }: { contest: Contest; organiser: boolean }) {
  const path = `/api/contests/${contest.contest_id}/leaderboard`
  const top = organiser ? '' : `&top=${TOP}`
  const current = useQuery<Board>(`${path}?round=${contest.round}${top}`, EVERY_MS)
  const choices = [
    ['', standingsName(contest)],
    ...[...(current.data?.days ?? [])].reverse().map((day) => [`day=${day}`, t('settledOn', day)]),
    ...Array.from({ length: contest.round - 1 }, (_, at) => [
      `round=${contest.round - 1 - at}`,
      t('resultOfRound', contest.round - 1 - at),
    ]),
    ...(contest.round > 1 ? [['totals', t('allRounds')]] : []),
  ] as [string, string][]
  const chosen = choices.find(([value]) => value === route.value.query.get('at'))?.[0] ?? ''
  const totals = chosen === 'totals'
  const past = useQuery<Board>(chosen && !totals ? `${path}?${chosen}` : undefined)
  const { data: board, error } = chosen ? past : current
  const own = (row: Standing) => !organiser && row.account_id !== null
  const columns: (Column<Standing> | false)[] = [
    { title: 'rank', of: (o) => o.rank },
    {
      title: 'personName',
      of: (o) => o.name,
      show: (o) => (
        <b class="entrant">
          {nameOf(o)}
          {o.disqualified && ` (${t('disqualified')}${o.reason ? `: ${o.reason}` : ''})`}
          {own(o) && ` (${t('you')})`}
        </b>
      ),
      tone: (o) => (own(o) ? 'main' : ''),
    },
    !!board?.standings.some((o) => o.group) && { title: 'entrantGroup', of: (o) => o.group, rank: 2 },
    organiser && { title: 'studentNumber', of: (o) => o.student_number, rank: 2 },
    contest.scoring !== 'return' && { title: 'score', of: (o) => o.score, show: (o) => o.score.toFixed(4) },
    {
      title: 'totalReturn',
      of: (o) => o.return_rate,
      show: (o) => returnText(o.return_rate),
      tone: (o) => trend(o.return_rate),
    },
    {
      title: 'profit',
      of: (o) => o.profit,
      show: (o) => signed(money(o.profit), o.profit),
      tone: (o) => trend(o.profit),
      rank: contest.scoring === 'return' ? 1 : 2,
    },
    board?.kind !== 'final' && profitColumn('dayProfit', (o) => o.day_profit, 3),
    moneyColumn('balance', (o) => o.equity, 3),
    { title: 'maxDrawdown', of: (o) => o.max_drawdown, show: (o) => percent(o.max_drawdown), rank: 2 },
    { title: 'trades', of: (o) => o.trades, rank: 2 },
  ]
  const rows = board?.standings
  const page = href(...(organiser ? ['admin', 'contests'] : ['contest']), contest.contest_id)
  const reports = `${page}?view=report&round=${board?.round}`
  const report = (one: Standing) => `${reports}&account=${one.account_id}`
  const mine = rows?.find(own)
  return (
    <>
      <div class="tools">
        <select aria-label={t('standingsAt')} value={chosen} onChange={(e) => filter('at', e.currentTarget.value)}>
          {choices.map(([value, text]) => (
            <option key={value} value={value}>
              {text}
            </option>
          ))}
        </select>
        {organiser && !totals && (
          <button
            type="button"
            class={board?.kind === 'final' ? 'main' : ''}
            disabled={!rows?.length}
            onClick={() => exportResult(contest, chosen)}
          >
            {t('exportResult')}
          </button>
        )}
        {organiser && !totals && !!rows?.length && (
          <a class="button" href={reports}>
            {t('allReports')}
          </a>
        )}
        {organiser && contest.round > 1 && (
          <button type="button" onClick={() => exportTotals(contest)}>
            {t('exportTotals')}
          </button>
        )}
        {organiser && !totals && (
          <a
            class="button"
            href={`${page}?view=projector${chosen && `&at=${encodeURIComponent(chosen)}`}`}
            target="_blank"
            rel="opener"
          >
            {t('projector')}
          </a>
        )}
        {organiser && contest.status !== 'finished' && (
          <a class="button" href={`${href('admin', 'risk')}?contest=${contest.contest_id}`}>
            {t('risk')}
          </a>
        )}
        {mine && (
          <a class="button" href={report(mine)}>
            {t('ownReport')}
          </a>
        )}
        {!organiser && !chosen && contest.entrants > TOP && <span class="dim">{t('topAndYou', TOP)}</span>}
        {board?.finished_ns && <span class="dim">{t('frozenAt', formatTime(board.finished_ns, 'moment'))}</span>}
      </div>
      {totals ? (
        <Totals contest={contest} organiser={organiser} />
      ) : (
        <List
          name="leaderboard"
          rows={rows}
          error={error}
          columns={columns.filter((one) => one !== false)}
          exportable={false}
          id={(one) => one.account_id ?? String(rows!.indexOf(one))}
          open={organiser ? (one) => go('admin', 'accounts', one.account_id!) : undefined}
          {...(organiser && { actions: (one: Standing) => <a href={report(one)}>{t('entrantReport')}</a> })}
        />
      )}
    </>
  )
}
