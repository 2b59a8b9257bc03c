/** Daily equity and drawdown of an account. */
import type { EquityCurve } from '../core/api'
import { money, percent } from '../core/format'
import { href } from '../core/route'
import { useSettledQuery } from '../core/settled'
import { account } from '../core/state'
import { t } from '../core/words'
import { accountTitle } from '../parts/ContestBar'
import { moneyColumn, profitColumn, returnColumn } from '../parts/columns'
import { Page, Pairs, LoadingPage, profitPair } from '../parts/Layout'
import { EquityLine, Line } from '../parts/Line'
import { List } from '../parts/List'

export default function Curve() {
  const id = account.value?.account_id
  const { data, error } = useSettledQuery<EquityCurve>(id && `/api/account/${id}/equity-curve`)
  if (!data) return <LoadingPage title="curve" error={error} />
  const { points, statistics: sums } = data
  const days = points.map((day) => ({ ...day, drawdown: day.drawdown_rate && -day.drawdown_rate }))
  return (
    <Page title="curve" about={accountTitle(id)}>
      <p class="dim">{t('aboutCurve')}</p>
      {points.length === 0 && <p class="empty">{t('noSettledDay')}</p>}
      {points.length > 0 && (
        <>
          <Pairs
            of={[
              profitPair('totalProfit', sums.total_profit),
              profitPair('totalReturn', sums.total_profit_rate, percent),
              ['maxDrawdown', money(sums.max_drawdown)],
              ['maxDrawdownRate', percent(sums.max_drawdown_rate)],
              ['profitDays', sums.profit_days],
              ['lossDays', sums.loss_days],
              ['winRate', percent(sums.win_rate)],
            ]}
          />
          <EquityLine curve={data} />
          <Line
            label={t('drawdown')}
            points={[
              { at: t('curveStart'), value: 0 },
              ...days.map((day) => ({ at: day.date, value: day.drawdown ?? 0 })),
            ]}
            leastStep={0.0001}
            show={percent}
            floor={0}
          />
          <List<(typeof days)[number]>
            name="days"
            rows={days.toReversed()}
            id={(one) => one.date}
            columns={[
              {
                title: 'tradingDay',
                of: (o) => o.date,
                show: (o) => <a href={href('statements', o.date)}>{o.date}</a>,
              },
              moneyColumn('balance', (o) => o.balance),
              profitColumn('dayProfit', (o) => o.daily_profit),
              returnColumn('dayReturn', (o) => o.daily_profit_rate, 2),
              { title: 'drawdown', of: (o) => o.drawdown, show: (o) => percent(o.drawdown), rank: 2 },
            ]}
          />
        </>
      )}
    </Page>
  )
}
