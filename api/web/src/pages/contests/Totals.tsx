/** A contest's ranking over its finished rounds. */
import type { Contest, Totals as Table } from '../../core/api'
import { trend } from '../../core/format'
import { useQuery } from '../../core/queries'
import { runAction } from '../../core/results'
import { download } from '../../core/session'
import { language, t, type Word } from '../../core/words'
import { profitColumn } from '../../parts/columns'
import { List, type Column } from '../../parts/List'
import { nameOf, scoreText } from './standings'

type Total = Table['totals'][number]

export const exportTotals = (contest: Contest): Promise<void> =>
  runAction(async () => {
    const query = `language=${language.value}&skipped_rounds=true`
    await download(`/admin/contests/${contest.contest_id}/totals?${query}`, `${contest.name}.csv`)
  })

export function Totals({ contest, organiser }: { contest: Contest; organiser: boolean }) {
  const { data, error } = useQuery<Table>(`/api/contests/${contest.contest_id}/totals`, 5_000)
  const rows = data?.totals
  const own = (row: Total) => !organiser && row.username !== null
  const score = (of: (row: Total) => number | null | undefined) => ({
    of,
    show: (row: Total) => scoreText(contest, of(row)),
    tone: (row: Total) => trend(of(row)),
  })
  const roundScore = (round: number) => {
    const cell = score((row) => row.scores[round - 1])
    return { ...cell, show: (row: Total) => (row.skipped_rounds?.includes(round) ? t('noTrade') : cell.show(row)) }
  }
  const hasSkips = !!rows?.some((row) => row.skipped_rounds?.length)
  const columns: (Column<Total> | false)[] = [
    { title: 'rank', of: (o) => o.rank },
    {
      title: 'personName',
      of: (o) => o.name,
      show: (o) => <b class="entrant">{own(o) ? `${nameOf(o)} (${t('you')})` : nameOf(o)}</b>,
      tone: (o) => (own(o) ? 'main' : ''),
    },
    !!rows?.some((o) => o.group) && { title: 'entrantGroup', of: (o) => o.group },
    organiser && { title: 'studentNumber', of: (o) => o.student_number, rank: 2 },
    { title: 'totalScore', ...score((o) => o.score) },
    hasSkips && {
      title: 'skippedRounds',
      of: (o) => (o.skipped_rounds?.length ? t('roundNumber', o.skipped_rounds.join(', ')) : null),
      tone: () => 'high',
    },
    profitColumn('profit', (o) => o.profit, 2),
    ...Array.from({ length: data?.rounds ?? 0 }, (_, at) => ({
      title: t('roundNumber', at + 1) as Word,
      plain: true,
      rank: 2 as const,
      ...roundScore(at + 1),
    })),
  ]
  return (
    <>
      {data?.provisional && <p class="dim">{t('roundIsProvisional', data.rounds)}</p>}
      {hasSkips && <p class="dim">{t('aboutSkippedRounds')}</p>}
      <List
        name="totals"
        rows={rows}
        error={error}
        columns={columns.filter((one) => one !== false)}
        exportable={false}
        id={(one) => String(rows!.indexOf(one))}
      />
    </>
  )
}
