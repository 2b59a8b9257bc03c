/** Trades of an account, with summary statistics. */
import type { Trade, TradeStatistics } from '../core/api'
import { useDebouncedChange, useQuery, usePages } from '../core/queries'
import { money, percent, integer } from '../core/format'
import { account, trades } from '../core/state'
import { accountTitle } from '../parts/ContestBar'
import { Page, Pairs, profitPair } from '../parts/Layout'
import { List } from '../parts/List'
import { TRADES } from '../parts/AccountTables'
import { ExportAll } from '../parts/ExportAll'

export default function AllTrades() {
  const id = account.value?.account_id ?? ''
  const { rows, total, error, more, refetch } = usePages<Trade>(`/api/trades/account/${id}?past=true`, 'trades')
  const { data: sums, refetch: refetchSums } = useQuery<TradeStatistics>(
    id && `/api/data/statistics/trades?account_id=${id}`,
  )
  useDebouncedChange(trades.value, () => {
    refetch()
    refetchSums()
  })
  return (
    <Page
      title="trades"
      about={accountTitle(id)}
      tools={
        <ExportAll path={`/api/trades/account/${id}?past=true`} part="trades" name={`trades-${id}`} columns={TRADES} />
      }
    >
      {sums && sums.total_trades > 0 && (
        <Pairs
          of={[
            ['trades', integer(sums.total_trades)],
            ['volume', integer(sums.total_volume)],
            ['turnover', money(sums.total_turnover)],
            ['fee', money(sums.total_commission)],
            profitPair('closeProfitByTrade', sums.total_profit),
            ['winRate', percent(sums.win_rate)],
            ['profitFactor', sums.profit_factor?.toFixed(2)],
            ['maxProfit', money(sums.max_profit), 'up'],
            ['maxLoss', money(sums.max_loss), 'down'],
          ]}
        />
      )}
      <List
        name="trades"
        rows={rows}
        columns={TRADES}
        id={(o) => o.trade_id + o.order_id}
        total={total}
        error={error}
        more={more}
      />
    </Page>
  )
}
