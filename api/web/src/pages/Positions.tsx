/** Open positions, with controls to close them in full or in part. */
import type { Lot } from '../core/api'
import { useDebouncedChange, useQuery } from '../core/queries'
import { account, heldPositions } from '../core/state'
import { accountTitle } from '../parts/ContestBar'
import { POSITION_SIDE, priceColumn, profitColumn } from '../parts/columns'
import { Page, Panel } from '../parts/Layout'
import { List, type Column } from '../parts/List'
import { CloseAll, Positions } from '../parts/AccountTables'

const PROFIT_MS = 3_000 // polling interval for the lots' profits

const LOTS: Column<Lot>[] = [
  { title: 'instrument', of: (o) => o.instrument_id },
  POSITION_SIDE,
  { title: 'openDay', of: (o) => o.open_day, rank: 2 },
  { title: 'volume', of: (o) => o.volume },
  priceColumn('openPrice', (o) => o.open_price),
  profitColumn('floatProfit', (o) => o.float_profit),
]

/** The account's positions fill by fill, oldest first. */
function Lots({ id }: { id: string }) {
  const { data, error, refetch } = useQuery<{ lots: Lot[] }>(`/api/position/account/${id}/lots`, PROFIT_MS)
  useDebouncedChange(heldPositions.value.map((one) => [one.volume_long, one.volume_short]).join(), refetch)
  const rows = data?.lots.map((lot, index) => ({ ...lot, index }))
  if (!rows?.length && !error) return null
  return (
    <Panel title="positionDetails" wide>
      <List<Lot & { index: number }>
        name="lots"
        rows={rows}
        columns={LOTS}
        id={(one) => String(one.index)}
        error={error}
      />
    </Panel>
  )
}

export default function AllPositions() {
  return (
    <Page title="positions" about={accountTitle(account.value?.account_id)} tools={<CloseAll />}>
      <Positions rows={heldPositions.value} small={false} />
      {account.value && heldPositions.value.length > 0 && <Lots id={account.value.account_id} />}
    </Page>
  )
}
