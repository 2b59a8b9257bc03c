/** Printable reports of a round: an entrant's figures, and their trades on a chart and in a list. */
import type { VNode } from 'preact'
import { useEffect, useMemo, useState } from 'preact/hooks'
import type { Contest, Leaderboard } from '../../core/api'
import { formatTime, money, percent, trend } from '../../core/format'
import { useQuery } from '../../core/queries'
import { filter, route } from '../../core/route'
import { theme } from '../../core/theme'
import { t } from '../../core/words'
import { TRADES } from '../../parts/AccountTables'
import { Loading, Page, Pairs, Panel, type Pair, profitPair } from '../../parts/Layout'
import { List } from '../../parts/List'
import { Paper } from '../../parts/Paper'
import { byStudentNumber, reportLoader, type ReportData } from './reportData'
import { returnText, scoreText, standingsName } from './standings'
import { TradeChart } from './TradeChart'

// The profit shows on a phone too.
const COLUMNS = TRADES.filter((one) => one.rank !== 3).map((one) =>
  one.title === 'closeProfitByTrade' ? { ...one, rank: 1 as const } : one,
)

// On a recording, commands are 1 ns apart. A number would round the finish, and so drop or add trades.
type ExactLeaderboard = Omit<Leaderboard, 'finished_ns'> & { finished_ns: string | null }

/** Print in the light theme, whose colours suit paper. */
async function printReport(): Promise<void> {
  const before = theme.value
  theme.value = 'light'
  for (let frames = 0; frames < 3; frames++) await new Promise(requestAnimationFrame)
  print()
  theme.value = before
}

/**
 * The report of the entrant whose account is in the URL. Without one, the reports of all entrants whose accounts the
 * user knows: only an organiser learns those of others.
 */
export function Report({ contest }: { contest: Contest }) {
  const { query } = route.value
  const round = Number(query.get('round')) || contest.round
  const account = query.get('account')
  const { data: board, error } = useQuery<ExactLeaderboard>(
    `/api/contests/${contest.contest_id}/leaderboard?round=${round}&big_integers=text`,
  )
  const wanted = useMemo(
    () =>
      board?.standings
        .filter((row) => row.account_id && (!account || row.account_id === account))
        .sort(byStudentNumber) ?? [],
    [board, account],
  )
  const [reports, setReports] = useState<ReportData[]>([])
  const [problem, setProblem] = useState('')
  useEffect(() => {
    const loader = reportLoader(board?.finished_ns ?? null, setProblem)
    const loadAll = async () => {
      for (const standing of wanted) {
        const report = await loader.load(standing)
        if (loader.isOpen()) setReports((before) => [...before, report])
      }
    }
    setReports([])
    setProblem('')
    loadAll().catch((failure: Error) => loader.isOpen() && setProblem(failure.message))
    return loader.close
  }, [wanted])
  const isComplete = wanted.length > 0 && reports.length === wanted.length
  const tools = (
    <span class="tools">
      {!isComplete && wanted.length > 1 && (
        <span role="status">{t('reportsLoaded', reports.length, wanted.length)}</span>
      )}
      <button type="button" onClick={() => ['view', 'account', 'round'].forEach((name) => filter(name, ''))}>
        {t('leaderboard')}
      </button>
      <button type="button" class="main" disabled={!isComplete} onClick={printReport}>
        {t('printOrSave')}
      </button>
    </span>
  )
  const about = `${contest.name} · ${t('roundNumber', round)}`
  const moment = round === contest.round ? standingsName(contest) : t('finalStandings')
  // Rendering a sheet again is slow with a thousand trades, and this page renders after every report that arrives.
  const drawn = useMemo(() => new WeakMap<ReportData, VNode>(), [about, moment])
  const sheet = (report: ReportData) => {
    const key = report.standing.account_id
    if (!drawn.has(report))
      drawn.set(report, <Sheet key={key} board={board!} {...{ contest, report, about, moment }} />)
    return drawn.get(report)
  }
  return (
    <div class="report">
      <Page title={account ? 'entrantReport' : 'allReports'} about={about} tools={tools}>
        {!isComplete && <Loading error={board && !wanted.length ? t('notInRound') : error || problem} />}
        {board && reports.map(sheet)}
      </Page>
    </div>
  )
}

interface SheetProps {
  contest: Contest
  board: ExactLeaderboard
  report: ReportData
  about: string // the contest and the round
  moment: string // when the standings were taken
}

/** One entrant's report, which starts on a new page of paper. */
function Sheet({ contest, board, report, about, moment }: SheetProps) {
  const { standing: one, trades, total, charts, end_ms } = report
  const date = formatTime(end_ms * 1e6, 'moment').slice(0, 16)
  const figures: (Pair | false)[] = [
    ['personName', <b key="name">{one.name}</b>],
    !!one.student_number && ['studentNumber', one.student_number],
    !!one.group && ['entrantGroup', one.group],
    ['standingsAt', moment],
    ['reportDate', date],
    ['rank', one.rank && `${one.rank} / ${board.standings.filter((row) => row.rank).length}`],
    contest.scoring !== 'return' && ['score', scoreText(contest, one.score)],
    ['totalReturn', returnText(one.return_rate), trend(one.return_rate)],
    profitPair('profit', one.profit),
    ['balance', money(one.equity)],
    ['maxDrawdown', percent(one.max_drawdown)],
    ['trades', one.trades],
    ['volume', one.lots],
  ]
  const heading = (
    <>
      <b>
        {one.name} {one.student_number}
      </b>
      <span>
        {t('entrantReport')} · {about} · {date}
      </span>
    </>
  )
  return (
    <article class="sheet">
      <Paper heading={heading}>
        <Pairs of={figures.filter((pair) => pair !== false)} />
        {one.disqualified && <p class="wrong">{`${t('disqualified')}: ${one.reason}`}</p>}
        <ProfitParts report={report} isFinished={board.finished_ns !== null} />
        {total > trades.length && <p class="high">{t('newestTradesOnly', trades.length, total)}</p>}
        {charts.map((chart) => (
          <TradeChart key={chart.instrument.instrument_id} chart={chart} />
        ))}
        <List small name="trades" rows={trades} columns={COLUMNS} id={(trade) => trade.trade_id + trade.order_id} />
      </Paper>
    </article>
  )
}

/** The parts that add up to an entrant's profit, and the lots that were open at the end of the round. */
function ProfitParts({ report: { standing, statistics }, isFinished }: { report: ReportData; isFinished: boolean }) {
  const open = statistics.by_instrument.flatMap((row) =>
    (['long', 'short'] as const).flatMap((side) => {
      const lots = row[`${side}_change`] ?? 0
      return lots > 0 ? [t('positionLots', row.instrument_id, t(side), lots)] : []
    }),
  )
  const { profit, adjustment = 0 } = standing
  const orderFees = statistics.order_fees ?? 0
  const known = statistics.total_profit - statistics.total_commission - orderFees + adjustment
  // A result does not store the prices that valued its positions, so their profit is the remainder.
  const rest = Math.round((profit - known) * 100) / 100 || 0
  const parts = [
    profitPair('closeProfit', statistics.total_profit),
    profitPair('fee', -statistics.total_commission || 0),
    orderFees !== 0 && profitPair('orderFees', -orderFees),
    (open.length > 0 || rest !== 0) && profitPair(open.length ? 'floatProfit' : 'otherProfit', rest),
    adjustment !== 0 && profitPair('adjustment', adjustment),
    profitPair('profit', profit),
  ]
  return (
    <Panel title="profitParts">
      <Pairs of={parts.filter((pair) => pair !== false)} />
      {open.length > 0 && <p>{t(isFinished ? 'openAtFinish' : 'openNow', open.join(', '))}</p>}
    </Panel>
  )
}
