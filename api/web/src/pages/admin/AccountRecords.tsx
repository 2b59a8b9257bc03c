/** Any account's positions, trades, transactions and statements, for an administrator. */
import { useState } from 'preact/hooks'
import type { Conditional, EquityCurve, Position, Trade, TradingDay, Transaction } from '../../core/api'
import { useDebouncedChange, usePages, useQuery } from '../../core/queries'
import { useSettledQuery } from '../../core/settled'
import { hasPermission, priceIn } from '../../core/state'
import { sides, type HeldSide } from '../../core/trading'
import { t } from '../../core/words'
import { Button } from '../../parts/Button'
import { CONDITIONALS, TRADES } from '../../parts/AccountTables'
import { POSITION_SIDE, moneyColumn, profitColumn } from '../../parts/columns'
import { Loading, Panel } from '../../parts/Layout'
import { EquityLine } from '../../parts/Line'
import { List, type Column } from '../../parts/List'
import { flowColumns } from '../Account'
import { StatementOfDay } from '../Statements'
import { useCounterparties } from './counterparties'
import { personColumn } from './People'

export function AccountPositions({ rows }: { rows: Position[] }) {
  return (
    <List<HeldSide>
      name="positions"
      rows={sides(rows)}
      id={(o) => o.position.instrument_id + o.side}
      columns={[
        { title: 'instrument', of: (o) => o.position.instrument_id },
        POSITION_SIDE,
        { title: 'volume', of: (o) => o.volume },
        {
          title: 'entryPrice',
          of: (o) => o.position[`open_price_${o.side}`],
          show: (o) => priceIn(o.position.instrument_id, o.position[`open_price_${o.side}`]),
          rank: 2,
        },
        profitColumn('floatProfit', (o) => o.position[`float_profit_${o.side}`]),
        moneyColumn('margin', (o) => o.position[`margin_${o.side}`], 2),
      ]}
    />
  )
}

type Bustable = Pick<Trade, 'instrument_id' | 'trade_id' | 'trade_time_ns'>

/** Return a function that renders the link to bust a trade. Only a trade of the open day gets one. */
export function useBustLink() {
  const { data: day } = useQuery<TradingDay>(hasPermission('DepositWithdraw') ? '/admin/session' : undefined, 5_000)
  return ({ instrument_id, trade_id, trade_time_ns }: Bustable) =>
    day &&
    trade_time_ns > (day.began_ns ?? 0) && (
      <a href={`#/admin/corrections?kind=bust&instrument_id=${instrument_id}&trade_id=${trade_id}`}>{t('bustRow')}</a>
    )
}

export function AccountConditionals({ id }: { id: string }) {
  const { data, error } = useQuery<{ orders: Conditional[]; total: number }>(
    `/api/order/conditional/list?account_id=${id}&status=PENDING&page_size=200`,
    3_000,
  )
  if (!data?.total && !error) return null
  return (
    <Panel title="conditional" wide>
      <List
        small
        name="conditional"
        rows={data?.orders}
        columns={CONDITIONALS}
        id={(order) => order.conditional_order_id}
        total={data?.total ?? 0}
        error={error}
      />
    </Panel>
  )
}

interface BookingsProps {
  id: string
  booked: string // the list is read again when this changes
}

export function AccountTrades({ id, booked }: BookingsProps) {
  const { rows, total, error, more, refetch } = usePages<Trade>(`/api/trades/account/${id}?past=true`, 'trades')
  useDebouncedChange(booked, refetch)
  const [other, lookupError] = useCounterparties(rows)
  const bustLink = useBustLink()
  const columns: Column<Trade>[] = [
    ...TRADES,
    { title: 'bustedTradeId', of: (o) => o.trade_id, rank: 2, tone: () => 'dim' },
    { ...personColumn<Trade>('counterparty', (o) => other(o) ?? null), rank: 2 },
  ]
  return (
    <List
      name="trades"
      rows={rows}
      columns={columns}
      id={(o) => o.trade_id + o.order_id}
      total={total}
      error={error || lookupError}
      more={more}
      actions={(o) => !o.busted && bustLink(o)}
    />
  )
}

export function AccountTransactions({ id, booked }: BookingsProps) {
  const { rows, total, error, more, refetch } = usePages<Transaction>(`/admin/transactions?account_id=${id}`, 'records')
  useDebouncedChange(booked, refetch)
  const columns: Column<Transaction>[] = [
    ...flowColumns([]),
    { ...personColumn<Transaction>('actor', (o) => o.requested_by), rank: 2 },
    { title: 'logIndexOfTransaction', of: (o) => o.log_index, rank: 3, tone: () => 'dim' },
  ]
  return (
    <List
      name="transactions"
      rows={rows}
      columns={columns}
      id={(o) => o.transaction_id}
      total={total}
      error={error}
      more={more}
    />
  )
}

export function AccountStatements({ id, owner }: { id: string; owner: string }) {
  const { data, error } = useSettledQuery<EquityCurve>(`/api/account/${id}/equity-curve`)
  const [chosen, choose] = useState<string>()
  if (!data) return <Loading error={error} />
  const days = data.points.map((one) => one.date).reverse()
  const day = chosen ?? days[0]
  if (!day) return <p class="empty">{t('noSettledDay')}</p>
  return (
    <>
      <EquityLine curve={data} />
      <div class="tools">
        <select aria-label={t('tradingDay')} value={day} onChange={(e) => choose(e.currentTarget.value)}>
          {days.map((one) => (
            <option key={one}>{one}</option>
          ))}
        </select>
        <Button label="print" onClick={() => print()} />
      </div>
      <StatementOfDay key={day} id={id} day={day} owner={owner} />
    </>
  )
}
