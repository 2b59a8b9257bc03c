/** Working and past orders of an account. */
import type { Order } from '../core/api'
import { useDebouncedChange, usePages } from '../core/queries'
import { filter, route } from '../core/route'
import { account, orders } from '../core/state'
import { t } from '../core/words'
import { accountTitle } from '../parts/ContestBar'
import { Choice, Page } from '../parts/Layout'
import { CancelAll, ORDERS, Orders } from '../parts/AccountTables'
import { ExportAll } from '../parts/ExportAll'

export default function AllOrders() {
  const id = account.value?.account_id ?? ''
  const only = route.value.query.get('show') ?? 'all'
  const state = only === 'alive' ? '&alive=true' : only === 'ended' ? '&alive=false' : ''
  const { rows, total, error, more, refetch } = usePages<Order>(`/api/order/account/${id}?past=true${state}`, 'orders')
  useDebouncedChange(orders.value, refetch)
  const now = rows?.map((row) => orders.value.get(row.order_id) ?? row)
  return (
    <Page
      title="orders"
      about={accountTitle(id)}
      tools={
        <span class="tools">
          <Choice
            label="status"
            at={only}
            pick={(value) => filter('show', value === 'all' ? '' : value)}
            of={[
              ['all', t('all')],
              ['alive', t('workingOrders')],
              ['ended', t('finished')],
            ]}
          />
          <CancelAll />
          <ExportAll
            path={`/api/order/account/${id}?past=true${state}`}
            part="orders"
            name={`orders-${id}`}
            columns={ORDERS}
          />
        </span>
      }
    >
      <Orders rows={now} small={false} name="orders" total={total} error={error} more={more} />
    </Page>
  )
}
