/** Printable settlement statements. */
import { useEffect, useState } from 'preact/hooks'
import type { EquityCurve, Statement, StatementText } from '../core/api'
import { useQuery } from '../core/queries'
import { formatTime, money, percent, trend, signed } from '../core/format'
import { go } from '../core/route'
import { select, type Row } from '../core/history'
import { save } from '../core/session'
import { account, me, priceIn } from '../core/state'
import { orderSide, t, type Word } from '../core/words'
import { accountTitle } from '../parts/ContestBar'
import { Choice, Page, Pairs, Panel, Loading } from '../parts/Layout'
import { List, type Column } from '../parts/List'
import { Paper } from '../parts/Paper'

const FILLS: Column<Row>[] = [
  { title: 'time', of: (o) => formatTime(Number(o.timestamp)) },
  { title: 'instrument', of: (o) => String(o.instrument_id) },
  {
    title: 'side',
    of: (o) => orderSide({ direction: String(o.direction), offset: String(o.offset) }),
    tone: (o) => (o.direction === 'BUY' ? 'up' : 'down'),
  },
  { title: 'price', of: (o) => Number(o.price), show: (o) => priceIn(String(o.instrument_id), Number(o.price)) },
  { title: 'volume', of: (o) => Number(o.volume) },
  { title: 'fee', of: (o) => Number(o.fee), show: (o) => money(Number(o.fee)) },
  { title: 'closeProfit', of: (o) => Number(o.close_profit), show: (o) => money(Number(o.close_profit)) },
]

const HELD: Column<Row>[] = [
  { title: 'instrument', of: (o) => String(o.instrument_id) },
  {
    title: 'positionSide',
    of: (o) => t(o.side === 'LONG' ? 'long' : 'short'),
    tone: (o) => (o.side === 'LONG' ? 'up' : 'down'),
  },
  { title: 'volume', of: (o) => Number(o.volume) },
  {
    title: 'settlementPrice',
    of: (o) => Number(o.settlement_price),
    show: (o) => priceIn(String(o.instrument_id), Number(o.settlement_price)),
  },
  { title: 'positionProfit', of: (o) => Number(o.position_profit), show: (o) => money(Number(o.position_profit)) },
  { title: 'margin', of: (o) => Number(o.margin), show: (o) => money(Number(o.margin)) },
]

export default function Statements({ path }: { path: string[] }) {
  const id = account.value?.account_id
  const { data: curve, error } = useQuery<EquityCurve>(id && `/api/account/${id}/equity-curve`)
  const days = (curve?.points ?? []).map((one) => one.date).reverse()
  const day = path[0] ?? days[0]
  if (!curve)
    return (
      <Page title="statements">
        <Loading error={error} />
      </Page>
    )
  return (
    <Page
      title="statements"
      about={accountTitle(id)}
      tools={
        <span class="tools">
          <select aria-label={t('tradingDay')} value={day} onChange={(e) => go('statements', e.currentTarget.value)}>
            {days.map((one) => (
              <option key={one}>{one}</option>
            ))}
          </select>
          <button type="button" class="quiet" disabled={!day} onClick={() => print()}>
            {t('print')}
          </button>
        </span>
      }
    >
      {id && day ? (
        <StatementOfDay key={`${id}${day}`} id={id} day={day} owner={me.value?.username} />
      ) : (
        <p class="empty">{t('noSettledDay')}</p>
      )}
    </Page>
  )
}

interface Props {
  id: string
  day: string
  owner: string | undefined
}

export function StatementOfDay(props: Props) {
  const [view, setView] = useState<'tables' | 'text'>('tables')
  const heading = (
    <>
      <b>{props.owner}</b>
      <span>
        {t('statement')} · {props.id} · {props.day}
      </span>
    </>
  )
  return (
    <>
      <div class="tools">
        <Choice
          label="statement"
          at={view}
          pick={setView}
          of={[
            ['tables', t('statementTables')],
            ['text', t('statementText')],
          ]}
        />
      </div>
      <Paper heading={heading}>{view === 'text' ? <AsText {...props} /> : <AsTables {...props} />}</Paper>
    </>
  )
}

/** The statement in the layout that brokers send. */
function AsText({ id, day }: Props) {
  const { data, error } = useQuery<StatementText>(`/api/account/${id}/statement/${day}/text`)
  if (!data) return <Loading error={error} />
  const download = () => save(new Blob([data.text], { type: 'text/plain;charset=utf-8' }), `${id}-${day}.txt`)
  return (
    <article class="statement">
      <div class="tools">
        <button type="button" class="quiet" onClick={download}>
          {t('downloadText')}
        </button>
      </div>
      <pre tabIndex={0} role="region" aria-label={t('statement')}>
        {data.text
          .split(/([\u2e80-\u9fff\uff00-\uff60]+)/)
          .map((run, i) => (i % 2 ? <span style={{ width: `${2 * run.length}ch` }}>{run}</span> : run))}
      </pre>
    </article>
  )
}

function AsTables({ id, day, owner }: Props) {
  const { data, error } = useQuery<Statement>(`/api/account/${id}/statement/${day}`)
  const [fills, showFills] = useState<Row[]>()
  const [held, showHeld] = useState<Row[]>()
  useEffect(() => {
    const where = { account_id: id, trading_day: Number(day.replaceAll('-', '')) }
    select('fills', where).then(showFills, () => showFills([]))
    select('positions', where).then(showHeld, () => showHeld([]))
  }, [id, day])
  if (!data) return <Loading error={error} />
  const tone = (value: number) => [signed(money(value), value), trend(value)] as const
  return (
    <article class="statement">
      <p class="on-screen">
        <b>{t('statement')}</b> {day} · {id} · {owner}
      </p>
      <Pairs
        of={[
          ['preBalance', money(data.pre_balance)],
          ['deposited', money(data.deposit)],
          ['withdrawn', money(data.withdraw)],
          ['closeProfit', ...tone(data.close_profit)],
          ['positionProfit', ...tone(data.position_profit)],
          ['fee', money(data.commission)],
          ['balance', money(data.balance)],
          ['margin', money(data.margin)],
          ['available', money(data.available)],
          ['riskRatio', percent(data.risk_ratio)],
        ]}
      />
      <Panel title="settledPositions" wide>
        <List name={`positions-${day}`} rows={held} columns={HELD} id={(o) => `${o.instrument_id} ${o.side}`} small />
      </Panel>
      <Panel title="trades" wide>
        <List name={`trades-${day}`} rows={fills} columns={FILLS} id={(o) => `${o.log_index} ${o.seq}`} />
      </Panel>
    </article>
  )
}
