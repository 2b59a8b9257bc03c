/** An entrant's view of a contest: its terms and its leaderboard. */
import type { Contest as Terms, Instrument } from '../../core/api'
import { formatTime, money } from '../../core/format'
import { nameOfId } from '../../core/productNames'
import { go, href, route } from '../../core/route'
import { t, type Word } from '../../core/words'
import { ownContests } from '../../parts/ContestBar'
import { Choice, Page, Pairs } from '../../parts/Layout'
import { defaultInstrument } from '../../parts/Shell'
import { instruments } from '../../core/state'
import { Leaderboard } from './Leaderboard'
import { Report } from './Report'

/** Return the listed instruments that a contest includes, the most traded first. */
export const instrumentsOf = ({ instruments: names }: Terms, listed: Iterable<Instrument>) =>
  [...listed]
    .filter(
      (one) =>
        !names.length || names.includes(one.instrument_id) || names.includes(`${one.exchange_id}.${one.product}`),
    )
    .sort((a, b) => b.volume - a.volume)

export function ContestTerms({ contest }: { contest: Terms }) {
  const time = (name: Word, time_ns: number | null) =>
    time_ns ? [[name, formatTime(time_ns, 'moment').slice(0, 16)] as const] : []
  return (
    <Pairs
      of={[
        [
          'status',
          t(`contest_${contest.status}` as Word),
          contest.status === 'open' ? 'good' : contest.status === 'paused' ? 'high' : '',
        ],
        ['round', contest.round],
        ['entrants', contest.entrants],
        ['contestCapital', money(contest.capital)],
        ['scoring', t(`scoring_${contest.scoring}` as Word)],
        ['instruments', contest.instruments.map(nameOfId).join(', ') || t('allInstruments'), 'long'],
        ...time('startsAt', contest.start_ns),
        ...time('endsAt', contest.end_ns),
      ]}
    />
  )
}

export default function Contest({ path }: { path: string[] }) {
  const all = ownContests.value
  const contest =
    all?.find((one) => one.contest_id === path[0]) ?? all?.find((one) => one.status === 'open') ?? all?.[0]
  if (!all || !contest)
    return (
      <Page title="contest">
        <p class="empty">{all ? t('noContests') : '…'}</p>
      </Page>
    )
  if (route.value.query.get('view') === 'report') return <Report contest={contest} />
  const tools = (
    <span class="tools">
      {all.length > 1 && (
        <Choice
          label="contest"
          at={contest.contest_id}
          pick={(id) => go('contest', id)}
          of={all.map((one) => [one.contest_id, one.name] as const)}
        />
      )}
      <a
        class="button main"
        href={href(
          'trade',
          instrumentsOf(contest, instruments.value.values())[0]?.instrument_id ?? defaultInstrument(),
        )}
      >
        {t('goTrade')}
      </a>
    </span>
  )
  return (
    <Page title="contest" heading={contest.name} tools={tools}>
      <ContestTerms contest={contest} />
      <Leaderboard contest={contest} organiser={false} />
    </Page>
  )
}
