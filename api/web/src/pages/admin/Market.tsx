/** Orders and trades of all accounts, and the order queue of a book. */
import type { Order, OrderQueues, WholeTrade } from '../../core/api'
import { useQuery, useChannel } from '../../core/queries'
import { formatTime } from '../../core/format'
import { filter, route } from '../../core/route'
import { instruments, loadAllInstruments } from '../../core/instruments'
import { hasPermission, priceIn } from '../../core/state'
import { t } from '../../core/words'
import { Page, Panel } from '../../parts/Layout'
import { List, type Column } from '../../parts/List'
import { ORDERS } from '../../parts/AccountTables'
import { priceColumn } from '../../parts/columns'
import { useBustLink } from './AccountRecords'
import { personColumn } from './People'

const PAGE_SIZE = 12
const REFETCH_MS = 3_000 // minimum interval between history queries

const ORDER_COLUMNS: Column<Order>[] = [
  personColumn('account', (o) => o.account_id),
  ...ORDERS.map((column) => (column.title === 'filledLots' ? { ...column, rank: 2 as const } : column)),
]

export default function Market() {
  const id = route.value.query.get('instrument') ?? ''
  const bustLink = useBustLink()
  const seesTrades = hasPermission('ViewAllTrades')
  const only = id && `&instrument_id=${id}`
  const orders = useQuery<{ orders: Order[]; total: number }>(`/admin/market/orders?page_size=100${only}`)
  const trades = useQuery<{ trades: WholeTrade[]; total: number }>(
    seesTrades ? `/admin/market/trades?page_size=100${only}` : undefined,
  )
  const book = useQuery<OrderQueues>(id && `/admin/market/orderbook/${id}?depth=5`)
  useChannel(
    'orders',
    () => {
      orders.refetch()
      trades.refetch()
      book.refetch()
    },
    id || undefined,
    REFETCH_MS,
  )
  const queue = [
    ...(book.data?.asks ?? []).map((one) => ({ ...one, side: 'ask' as const })).reverse(),
    ...(book.data?.bids ?? []).map((one) => ({ ...one, side: 'bid' as const })),
  ]
  return (
    <Page
      title="wholeMarket"
      tools={
        <select
          aria-label={t('instrument')}
          value={id}
          onFocus={loadAllInstruments}
          onChange={(e) => filter('instrument', e.currentTarget.value)}
        >
          <option value="">{t('all')}</option>
          {[...new Set([...instruments.value.keys(), id])].filter(Boolean).map((one) => (
            <option key={one}>{one}</option>
          ))}
        </select>
      }
    >
      {id && (
        <Panel title="queue" wide>
          <List
            name="queue"
            small
            rows={book.data && queue}
            error={book.error}
            id={(one) => one.order_id}
            columns={[
              { title: 'side', of: (o) => t(o.side), tone: (o) => (o.side === 'bid' ? 'up' : 'down') },
              { title: 'price', of: (o) => o.price, show: (o) => priceIn(id, o.price) },
              { title: 'volume', of: (o) => o.volume },
              personColumn<OrderQueues['bids'][number]>('account', (o) => o.account_id),
              { title: 'time', of: (o) => formatTime(o.insert_time_ns, 'moment'), rank: 2 },
              { title: 'orderId', of: (o) => o.order_id, rank: 3 },
            ]}
          />
        </Panel>
      )}
      <Panel title="orders" wide>
        <List
          name="orders"
          pageSize={PAGE_SIZE}
          rows={orders.data?.orders}
          total={orders.data?.total ?? 0}
          error={orders.error}
          columns={ORDER_COLUMNS}
          id={(one) => one.order_id}
        />
      </Panel>
      {seesTrades && (
        <Panel title="trades" wide>
          <List<WholeTrade>
            name="trades"
            pageSize={PAGE_SIZE}
            rows={trades.data?.trades}
            error={trades.error}
            total={trades.data?.total ?? 0}
            id={(one) => one.trade_id + one.instrument_id}
            columns={[
              { title: 'time', of: (o) => formatTime(o.trade_time_ns, 'moment'), rank: 2 },
              { title: 'instrument', of: (o) => o.instrument_id },
              priceColumn('price', (o) => o.price),
              { title: 'volume', of: (o) => o.volume },
              personColumn<WholeTrade>('buyer', (o) => o.buy_account_id),
              personColumn<WholeTrade>('seller', (o) => o.sell_account_id),
              {
                title: 'bustedTradeId',
                of: (o) => o.trade_id,
                exported: (o) => (o.busted ? `${o.trade_id} (${t('busted')})` : o.trade_id),
                rank: 2,
                tone: () => 'dim',
              },
            ]}
            actions={(o) => (o.busted ? t('busted') : bustLink(o))}
          />
        </Panel>
      )}
    </Page>
  )
}
