/** The leaderboard for a projector: large type, no controls, and pages that turn by themselves. */
import { useEffect, useState } from 'preact/hooks'
import type { Contest, Leaderboard, Standing } from '../../core/api'
import { trend } from '../../core/format'
import { useQuery } from '../../core/queries'
import { route } from '../../core/route'
import { t, type Word } from '../../core/words'
import { EVERY_MS, nameOf, scoreText, standingsName } from './standings'

const ROWS = 15 // of a column
const PAGE = 2 * ROWS
const TURN_MS = 8_000

export function Projector({ contest }: { contest: Contest }) {
  const chosen = new URLSearchParams(route.value.query.get('at') ?? '') // the leaderboard's day or round
  const day = chosen.get('day')
  const round = Number(chosen.get('round') ?? contest.round)
  const { data, error } = useQuery<Leaderboard>(
    `/api/contests/${contest.contest_id}/leaderboard?${day ? `day=${encodeURIComponent(day)}` : `round=${round}`}`,
    EVERY_MS,
  )
  const [turns, setTurns] = useState(0)
  const rows = data?.standings ?? []
  const pages = Math.max(1, Math.ceil(rows.length / PAGE))
  useEffect(() => {
    document.title = `${contest.name} · qaexchange`
    setTurns(0)
    const timer = setInterval(() => setTurns((old) => old + 1), TURN_MS)
    return () => clearInterval(timer)
  }, [contest.name, pages])
  const first = (turns % pages) * PAGE
  const shown = rows.slice(first, first + PAGE)
  const half = rows.length > ROWS ? Math.ceil(Math.min(rows.length, PAGE) / 2) : ROWS
  let state = contest.status === 'finished' ? standingsName(contest) : t(`contest_${contest.status}` as Word)
  if (day) state = t('settledOn', day)
  else if (round !== contest.round) state = t('finalStandings')
  const line = (one: Standing) => (
    <li key={one.account_id}>
      <span>{one.rank ?? '–'}</span>
      <span>
        <b>{nameOf(one)}</b> <small>{one.disqualified ? t('disqualified') : one.group}</small>
      </span>
      <span class={trend(one.score)}>{scoreText(contest, one.score)}</span>
    </li>
  )
  return (
    <div class="projector">
      <div class="title">
        <h1>{contest.name}</h1>
        {error ? (
          <p role="alert">{t('notUpdating')}</p>
        ) : (
          <p>
            {t('roundNumber', round)} · {state} · {t(`scoring_${contest.scoring}` as Word)}
            {pages > 1 && ` · ${first + 1}–${first + shown.length} / ${rows.length}`}
          </p>
        )}
      </div>
      <ul>{shown.slice(0, half).map(line)}</ul>
      {rows.length > ROWS && <ul>{shown.slice(half).map(line)}</ul>}
    </div>
  )
}
