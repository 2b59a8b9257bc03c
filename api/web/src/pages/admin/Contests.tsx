/** The organiser's pages for classes and contests. */
import { useEffect, useState } from 'preact/hooks'
import type { About, Contest, TradingDay } from '../../core/api'
import { formatTime } from '../../core/format'
import { callOnce } from '../../core/idempotency'
import { useQuery } from '../../core/queries'
import { runAction } from '../../core/results'
import { filter, go, route } from '../../core/route'
import { call } from '../../core/session'
import { instruments as allInstruments } from '../../core/state'
import { checkDeposit } from '../../core/tables'
import { t, type Word } from '../../core/words'
import { moneyColumn } from '../../parts/columns'
import { Form, type Field, type Values } from '../../parts/Form'
import { Choice, LoadingPage, Page, Panel } from '../../parts/Layout'
import { List } from '../../parts/List'
import { ContestTerms, instrumentsOf } from '../contests/Contest'
import { Entrants } from '../contests/Entrants'
import { Leaderboard } from '../contests/Leaderboard'
import { Halt, namesOf, sharingWith, useRunningContests } from '../contests/Neighbours'
import { EntrantPairs, usePairs } from '../contests/Pairs'
import { Projector } from '../contests/Projector'
import { Report } from '../contests/Report'
import { openMarket, settle, useInstruments } from './marketControl'
import { changedValues } from './changedValues'
import { contestInstruments, editableName } from './contestInstruments'

const DEFAULT_CAPITAL = '1,000,000'

export default function Contests({ path }: { path: string[] }) {
  return path[0] ? <One key={path[0]} id={path[0]} /> : <All />
}

/** Return the fields that can still be changed after a contest is created. */
function changeable(contest?: Contest): Field[] {
  const time = (time_ns?: number | null) =>
    time_ns ? formatTime(time_ns, 'moment').slice(0, 16).replace(' ', 'T') : undefined
  return [
    {
      name: 'instruments',
      label: 'contestInstruments',
      optional: true,
      hint: t('instrumentsHint'),
      value: contest?.instruments.map((id) => editableName(id, allInstruments.value.values())).join(', '),
    },
    {
      name: 'start',
      label: 'startsAt',
      type: 'datetime-local',
      optional: true,
      hint: t('timeHint'),
      value: time(contest?.start_ns),
    },
    {
      name: 'end',
      label: 'endsAt',
      type: 'datetime-local',
      optional: true,
      hint: t('timeHint'),
      value: time(contest?.end_ns),
    },
  ]
}

function terms({ start, end, instruments, ...rest }: Values): object {
  const time = (text: Values[string]) => (text ? Date.parse(`${text}+08:00`) * 1e6 : 0)
  return {
    ...rest,
    instruments: contestInstruments(String(instruments ?? ''), allInstruments.value.values()),
    start_ns: time(start),
    end_ns: time(end),
  }
}

function All() {
  const { data, error } = useQuery<{ contests: Contest[] }>('/api/contests', 5_000)
  const create = async (values: Values) =>
    go('admin', 'contests', (await callOnce<Contest>('/admin/contests', terms(values))).contest_id)
  return (
    <Page title="contests">
      {(error || data?.contests.length !== 0) && (
        <List<Contest>
          name="contests"
          rows={data?.contests}
          error={error}
          id={(one) => one.contest_id}
          open={(one) => go('admin', 'contests', one.contest_id)}
          columns={[
            { title: 'contestName', of: (o) => o.name, show: (o) => <b>{o.name}</b> },
            { title: 'status', of: (o) => t(`contest_${o.status}` as Word) },
            { title: 'round', of: (o) => o.round, rank: 2 },
            { title: 'entrants', of: (o) => o.entrants },
            moneyColumn('startingCapital', (o) => o.capital, 2),
            { title: 'endsAt', of: (o) => formatTime(o.end_ns, 'moment'), rank: 3 },
          ]}
        />
      )}
      <Panel title="newContest">
        <p class="dim">{t('aboutContests')}</p>
        <div class="new-contest">
          <Form
            action="createContest"
            wide
            send={create}
            fields={[
              { name: 'name', label: 'contestName' },
              {
                name: 'capital',
                label: 'startingCapital',
                type: 'number',
                value: DEFAULT_CAPITAL,
                check: checkDeposit,
              },
              {
                name: 'scoring',
                label: 'scoring',
                type: 'select',
                options: [
                  ['return', t('scoring_return')],
                  ['return_over_drawdown', t('scoring_return_over_drawdown')],
                ],
              },
              ...changeable(),
            ]}
          />
        </div>
      </Panel>
    </Page>
  )
}

function One({ id }: { id: string }) {
  const { data: contest, error, refetch } = useQuery<Contest>(`/api/contests/${encodeURIComponent(id)}`, 3_000)
  const pairs = usePairs(encodeURIComponent(id)).data?.pairs.length
  const { running, reload } = useRunningContests()
  const [demo, setDemo] = useState(false)
  useEffect(() => {
    call<About>('GET', '/').then(
      (about) => setDemo(about.demo),
      () => {},
    )
  }, [])
  if (!contest) return <LoadingPage title="contests" error={error} />
  const view = route.value.query.get('view') ?? (contest.status === 'pending' ? 'entrants' : 'leaderboard')
  if (view === 'projector') return <Projector contest={contest} />
  if (view === 'report') return <Report contest={contest} />
  const others = running.filter(({ contest_id }) => contest_id !== id)
  const sharing = contest.status === 'finished' ? [] : sharingWith(contest, others)
  const halting = sharing.filter(({ halts_market }) => halts_market)
  const views = [
    ['leaderboard', t('leaderboard')],
    ['entrants', t('entrants')],
    ['pairs', `${t('mutualTrades')}${pairs ? ` (${pairs})` : ''}`],
    ['settings', t('contestSettings')],
  ] as const
  return (
    <Page
      title="contest"
      heading={contest.name}
      tools={<Controls contest={contest} others={others} changed={refetch} />}
    >
      <ContestTerms contest={contest} />
      {demo && contest.status === 'pending' && <p class="high">{t('selfFundingIsOn')}</p>}
      {sharing.length > 0 && <p class="dim">{t('haltAffects', namesOf(sharing))}</p>}
      {contest.halts_market && <p class="dim">{t('ownHalt')}</p>}
      {halting.map((other) => (
        <Halt key={other.contest_id} holder={other} lifted={reload} />
      ))}
      {contest.status === 'open' && <ClosedMarket contest={contest} />}
      <div>
        <Choice label="contestView" at={view} pick={(value) => filter('view', value)} of={views} />
      </div>
      {view === 'entrants' ? (
        <Entrants contest={contest} changed={refetch} />
      ) : view === 'pairs' ? (
        <EntrantPairs contest={contest} />
      ) : view === 'settings' ? (
        <Settings contest={contest} changed={refetch} />
      ) : (
        <Leaderboard contest={contest} organiser />
      )}
    </Page>
  )
}

function ClosedMarket({ contest }: { contest: Contest }) {
  const { listed, reload } = useInstruments()
  // Opening the market does not end a suspension.
  const openable = instrumentsOf(contest, listed ?? []).filter(({ status }) => status !== 'suspended')
  if (!openable.length || openable.some(({ phase }) => phase === 'continuous')) return null
  return (
    <p class="tools high">
      {t('marketIsClosed')}{' '}
      <button
        type="button"
        onClick={() =>
          runAction(async () => {
            const result = await openMarket()
            reload()
            return result
          })
        }
      >
        {t('openMarket')}
      </button>
    </p>
  )
}

function Controls({ contest, others, changed }: { contest: Contest; others: Contest[]; changed: () => void }) {
  const [halt_market, setHalt] = useState(true)
  const { status, round } = contest
  const send =
    (action: string, question = '', more: object = {}) =>
    () =>
      (!question || confirm(question)) &&
      runAction(async () => {
        await call('POST', `/admin/contests/${contest.contest_id}/${action}`, { round, ...more })
        if (action !== 'pause') filter('view', 'leaderboard')
        filter('at', '')
        changed()
      })
  const settleDay = () =>
    runAction(async () => {
      const day = (await call<TradingDay>('GET', '/admin/session')).trading_day
      if (!day) return ''
      let question = t('confirmSettleDay', day)
      if (others.length) question += `\n${t('affectsOtherClasses', namesOf(others))}`
      if (!confirm(question)) return ''
      await settle(day)
      return t('settledDay', day)
    })
  const running = status === 'open' || status === 'paused'
  return (
    <span class="tools">
      {status === 'open' && (
        <label class="tools dim">
          <input type="checkbox" checked={halt_market} onChange={(e) => setHalt(e.currentTarget.checked)} />
          {t('haltMarket')}
        </label>
      )}
      {status === 'open' && (
        <button type="button" onClick={send('pause', '', { halt_market })}>
          {t('pauseContest')}
        </button>
      )}
      {status === 'paused' && !contest.halts_market && (
        <button type="button" onClick={send('pause', '', { halt_market: true })}>
          {t('haltNow')}
        </button>
      )}
      {(status === 'pending' || status === 'paused') && (
        <button type="button" class="main" disabled={!contest.entrants} onClick={send('open')}>
          {t(status === 'pending' ? 'startContest' : 'resumeContest')}
        </button>
      )}
      {running && (
        <button type="button" class="irreversible" onClick={settleDay}>
          {t('settleDay')}
        </button>
      )}
      {running && (
        <button type="button" class="irreversible" onClick={send('finish', t('confirmFinish', round))}>
          {t('finishContest')}
        </button>
      )}
      {contest.provisional && (
        <button type="button" class="irreversible" onClick={send('finalize', t('confirmFinalize', round))}>
          {t('finalizeContest')}
        </button>
      )}
      {status !== 'pending' && (
        <button type="button" class="irreversible" onClick={send('reset', t('confirmNewRound', round))}>
          {t('newRound')}
        </button>
      )}
    </span>
  )
}

function Settings({ contest, changed }: { contest: Contest; changed: () => void }) {
  const path = `/admin/contests/${contest.contest_id}`
  const fields: Field[] = [{ name: 'name', label: 'contestName', value: contest.name }, ...changeable(contest)]
  const update = async (values: Values) => {
    const shown = Object.fromEntries(fields.map((one) => [one.name, one.value ?? undefined]))
    await call('PUT', path, changedValues(terms(values), terms(shown)))
    changed()
  }
  const remove = async () => {
    await call('DELETE', path)
    go('admin', 'contests')
  }
  return (
    <div class="panels">
      {contest.status !== 'finished' && (
        <Panel title="contestSettings">
          <Form action="update" send={update} fields={fields} />
        </Panel>
      )}
      <Panel title="delete">
        <p class="dim">{t('aboutDeleteContest')}</p>
        <Form action="delete" danger={contest.name} fields={[]} send={remove} />
      </Panel>
    </div>
  )
}
