/** Fees and margin: the account's totals and the rates of each instrument. */
import type { AccountFees, AccountMargin, Instrument } from '../core/api'
import { useQuery } from '../core/queries'
import { integer, money, percent } from '../core/format'
import { hasEnded } from '../core/products'
import { account, instruments, lastPrice } from '../core/state'
import { t, type Word } from '../core/words'
import { accountTitle } from '../parts/ContestBar'
import { moneyColumn } from '../parts/columns'
import { Page, Pairs, Panel } from '../parts/Layout'
import { List, type Column } from '../parts/List'
import { OfAccount } from '../parts/OfAccount'
import { InstrumentLink } from '../parts/AccountTables'

const POLL_MS = 3_000 // no message reports an order fee or a change of terms

/** Format a fee as a share of turnover, an amount per lot, or both. */
const rate = (part: number, amount: number) =>
  [part ? `${(part * 10_000).toFixed(2)}‱` : '', amount ? money(amount) : ''].filter(Boolean).join(' + ') || money(0)

function lot(one: Instrument, part: number, amount: number): number {
  return Number((part * lastPrice(one.instrument_id) * one.volume_multiple + amount).toFixed(4))
}

/** A fee's column shows its rate, and sorts by the cost of one lot. */
function feeColumn(title: Word, kind: 'open' | 'close' | 'close_today'): Column<Instrument> {
  const text = (one: Instrument) => rate(one[`${kind}_rate`], one[`${kind}_amount`])
  return { title, of: (o) => lot(o, o[`${kind}_rate`], o[`${kind}_amount`]), show: text, exported: text }
}

/** Format the tiers of an order fee, such as "0.25 (0.50) after 4,000". */
const tiers = ({ order_fees }: Instrument) =>
  order_fees
    .map(({ above, amount, high_ratio_amount: high }) => {
      const fee = high === amount ? money(amount) : `${money(amount)} (${money(high)})`
      return above ? t('feeAfter', fee, integer(above)) : fee
    })
    .join(' · ')

/** Group positions by product. The exchange charges margin for a product, so only its first month shows that amount. */
function chargedOnce(positions: AccountMargin['positions']) {
  const seen = new Set<string>()
  return positions
    .toSorted((a, b) => a.instrument_id.localeCompare(b.instrument_id))
    .map((position) => {
      const charged = seen.has(position.product) ? null : position.product_margin
      seen.add(position.product)
      return { ...position, charged }
    })
}

export default function Costs() {
  return (
    <OfAccount>
      <AccountCosts />
    </OfAccount>
  )
}

function AccountCosts() {
  const id = account.value?.account_id
  const { data: fees, error } = useQuery<AccountFees>(id && `/api/account/${id}/commission`, POLL_MS)
  const { data: margin, error: marginError } = useQuery<AccountMargin>(id && `/api/account/${id}/margin`, POLL_MS)
  const listed = [...instruments.value.values()]
    .filter((one) => !hasEnded(one))
    .sort((a, b) => a.instrument_id.localeCompare(b.instrument_id))
  const charging = listed.filter((one) => one.order_fees.length)
  const due = (one: Instrument) => fees?.order_fees.find((row) => row.instrument_id === one.instrument_id)
  return (
    <Page title="costs" about={accountTitle(id)}>
      <Pairs
        of={[
          ['feesToday', money(fees?.today_commission)],
          ['margin', money(margin?.margin)],
        ]}
      />
      {margin && margin.positions.length > 0 && (
        <Panel title="margin" wide>
          <List<ReturnType<typeof chargedOnce>[number]>
            name="margin"
            rows={chargedOnce(margin.positions)}
            id={(one) => one.instrument_id}
            columns={[
              { title: 'instrument', of: (o) => o.instrument_id, show: (o) => <InstrumentLink id={o.instrument_id} /> },
              moneyColumn('marginOfLong', (o) => o.margin_long),
              moneyColumn('marginOfShort', (o) => o.margin_short),
              moneyColumn('charged', (o) => o.charged),
            ]}
          />
        </Panel>
      )}
      <Panel title="rates" wide>
        <p class="dim">{t('aboutRates')}</p>
        <List
          name="rates"
          rows={listed}
          id={(one) => one.instrument_id}
          error={error || marginError}
          columns={[
            { title: 'instrument', of: (o) => o.instrument_id, show: (o) => <InstrumentLink id={o.instrument_id} /> },
            {
              title: 'marginLot',
              of: (o) => lot(o, o.margin_long_rate, o.margin_long_amount),
              show: (o) => money(lot(o, o.margin_long_rate, o.margin_long_amount)),
            },
            {
              title: 'marginRate',
              of: (o) => o.margin_long_rate,
              show: (o) => (o.margin_long_rate ? percent(o.margin_long_rate) : '–'),
              rank: 2,
            },
            {
              title: 'marginScope',
              of: (o) => t(`scope_${o.margin_rule === 'sum' ? 'none' : o.margin_scope}` as Word),
              rank: 2,
            },
            feeColumn('toOpen', 'open'),
            feeColumn('toClose', 'close'),
            { ...feeColumn('toCloseToday', 'close_today'), rank: 2 },
            {
              title: 'priceLimit',
              of: (o) => o.limit_up_rate,
              show: (o) => (o.limit_up_rate ? percent(o.limit_up_rate) : '–'),
              rank: 2,
            },
            {
              title: 'positionLimit',
              of: (o) => o.position_limit,
              show: (o) => (o.position_limit ? integer(o.position_limit) : '–'),
              rank: 3,
            },
            { title: 'expires', of: (o) => o.expiry_day, rank: 3 },
            { title: 'multiple', of: (o) => o.volume_multiple, rank: 3 },
          ]}
        />
      </Panel>
      {charging.length > 0 && (
        <Panel title="orderFees" wide>
          <p class="dim">{t('aboutOrderFees')}</p>
          <List<Instrument>
            name="order-fees"
            rows={charging}
            id={(one) => one.instrument_id}
            columns={[
              { title: 'instrument', of: (o) => o.instrument_id, show: (o) => <InstrumentLink id={o.instrument_id} /> },
              { title: 'messagesToday', of: (o) => due(o)?.messages ?? 0 },
              moneyColumn('feeDue', (o) => due(o)?.fee ?? 0),
              { title: 'feePerMessage', of: tiers },
            ]}
          />
        </Panel>
      )}
    </Page>
  )
}
