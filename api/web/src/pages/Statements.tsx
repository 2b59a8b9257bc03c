/** Printable settlement statements. */
import { useState } from 'preact/hooks'
import type { EquityCurve, StatementPosition, StatementText, StatementTrade } from '../core/api'
import { formatTime, money, percent, signed } from '../core/format'
import { go } from '../core/route'
import { save } from '../core/session'
import { useSettledQuery } from '../core/settled'
import { account, me } from '../core/state'
import { orderSide, t } from '../core/words'
import { Button } from '../parts/Button'
import { accountTitle } from '../parts/ContestBar'
import { POSITION_SIDE, moneyColumn, priceColumn } from '../parts/columns'
import { Choice, Page, Pairs, Panel, Loading, LoadingPage, profitPair } from '../parts/Layout'
import { List, type Column } from '../parts/List'
import { Paper } from '../parts/Paper'

const TRADES: Column<StatementTrade>[] = [
  {
    title: 'time',
    of: (o) => formatTime(o.trade_time_ns, 'moment'),
    show: (o) => formatTime(o.trade_time_ns),
    rank: 2,
  },
  { title: 'instrument', of: (o) => o.instrument_id },
  { title: 'side', of: orderSide, tone: (o) => (o.direction === 'BUY' ? 'up' : 'down') },
  priceColumn('price', (o) => o.price),
  { title: 'volume', of: (o) => o.volume },
  moneyColumn('fee', (o) => o.commission),
  moneyColumn('closeProfitMarked', (o) => o.close_profit),
]

const POSITIONS: Column<StatementPosition>[] = [
  { title: 'instrument', of: (o) => o.instrument_id },
  POSITION_SIDE,
  { title: 'volume', of: (o) => o.volume },
  priceColumn('settlementPrice', (o) => o.settlement_price),
  moneyColumn('positionProfit', (o) => o.position_profit),
  moneyColumn('margin', (o) => o.margin),
]

const ORDER_FEES: Column<StatementText['order_fees'][number]>[] = [
  { title: 'instrument', of: (o) => o.instrument_id },
  { title: 'orderMessages', of: (o) => o.messages },
  moneyColumn('fee', (o) => o.fee),
]

export default function Statements({ path }: { path: string[] }) {
  const id = account.value?.account_id
  const { data: curve, error } = useSettledQuery<EquityCurve>(id && `/api/account/${id}/equity-curve`)
  const days = (curve?.points ?? []).map((one) => one.date).reverse()
  const day = path[0] ?? days[0]
  if (!curve) return <LoadingPage title="statements" error={error} />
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
          <Button label="print" disabled={!day} onClick={() => print()} />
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

/** Both views show one response, so they always agree. */
export function StatementOfDay({ id, day, owner }: Props) {
  const { data, error } = useSettledQuery<StatementText>(`/api/account/${id}/statement/${day}/text`)
  const [view, setView] = useState<'tables' | 'text'>('tables')
  if (!data) return <Loading error={error} />
  const heading = (
    <>
      <b>{owner}</b>
      <span>
        {t('statement')} · {id} · {day}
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
      <Paper heading={heading}>
        {view === 'text' ? <AsText statement={data} /> : <AsTables statement={data} owner={owner} />}
      </Paper>
    </>
  )
}

/** The statement in the layout that brokers send. */
function AsText({ statement: { account_id, trading_day, text } }: { statement: StatementText }) {
  const download = () =>
    save(new Blob([text], { type: 'text/plain;charset=utf-8' }), `${account_id}-${trading_day}.txt`)
  return (
    <article class="statement">
      <div class="tools">
        <Button label="downloadText" onClick={download} />
      </div>
      <pre tabIndex={0} role="region" aria-label={t('statement')}>
        {text
          .split(/([\u2e80-\u9fff\uff00-\uff60]+)/)
          .map((run, i) => (i % 2 ? <span style={{ width: `${2 * run.length}ch` }}>{run}</span> : run))}
      </pre>
    </article>
  )
}

function AsTables({ statement, owner }: { statement: StatementText; owner: string | undefined }) {
  const { account_id: id, trading_day: day, positions, trades, order_fees, bust_adjustment } = statement
  const data = statement.summary
  if (!data) return <AsText statement={statement} /> // the node has not been upgraded yet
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
          profitPair('closeProfitMarked', data.close_profit),
          profitPair('positionProfit', data.position_profit),
          ['fee', money(data.commission)],
          ['balance', money(data.balance)],
          ['margin', money(data.margin)],
          ['available', money(data.available)],
          ['riskRatio', percent(data.risk_ratio)],
        ]}
      />
      {statement.incomplete && <p role="alert">{t('statementIncomplete')}</p>}
      <Panel title="settledPositions" wide>
        <List
          name={`positions-${day}`}
          rows={positions}
          columns={POSITIONS}
          id={(o) => o.instrument_id + o.side}
          small
        />
      </Panel>
      <Panel title="trades" wide>
        <List
          name={`trades-${day}`}
          rows={trades}
          columns={TRADES}
          id={(o) => o.instrument_id + o.trade_id + o.direction}
        />
        {statement.truncated && <p role="alert">{t('statementTruncated', trades.length)}</p>}
        {bust_adjustment !== 0 && <p>{t('bustAdjustment', signed(money(bust_adjustment), bust_adjustment))}</p>}
      </Panel>
      {order_fees.length > 0 && (
        <Panel title="orderFees" wide>
          <List name={`order-fees-${day}`} rows={order_fees} columns={ORDER_FEES} id={(o) => o.instrument_id} small />
        </Panel>
      )}
    </article>
  )
}
