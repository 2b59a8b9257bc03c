/** Exchange overview: throughput, latency, accounts, funds and storage. */
import { useEffect, useState } from 'preact/hooks'
import type { Report } from '../../core/api'
import { useQuery } from '../../core/queries'
import { formatTime, money, ms, integer } from '../../core/format'
import { t } from '../../core/words'
import { Page, Pairs, Panel } from '../../parts/Layout'
import { Line } from '../../parts/Line'
import { OverdueSettlement } from '../../parts/Previews'
import { Problems } from '../../parts/Problems'

const KEPT = 120
const gib = (bytes: number) => `${(bytes / 2 ** 30).toFixed(1)} GiB`

export default function Overview() {
  const { data: pace } = useQuery<Report['PerformanceReport']>('/admin/monitoring/performance', 1_000)
  const { data: people } = useQuery<Report['AccountsReport']>('/admin/monitoring/accounts', 5_000)
  const { data: capital } = useQuery<Report['CapitalReport']>('/admin/monitoring/capital', 5_000)
  const { data: storage } = useQuery<Report['StorageReport']>('/admin/monitoring/storage', 5_000)
  const { data: system } = useQuery<Report['SystemReport']>('/admin/monitoring/system', 5_000)
  const [past, keep] = useState<{ at: string; value: number }[]>([])
  useEffect(() => {
    if (pace)
      keep((all) => [...all, { at: formatTime(Date.now() * 1e6), value: pace.orders_per_second ?? 0 }].slice(-KEPT))
  }, [pace])
  return (
    <Page title="overview" about={pace?.node}>
      <OverdueSettlement />
      <Problems />
      <Line label={t('ordersPerSecond')} points={past} show={(value) => value.toFixed(1)} floor={0} />
      <div class="panels">
        {pace && (
          <Panel title="performance">
            <Pairs
              of={[
                ['ordersPerSecond', pace.orders_per_second?.toFixed(1)],
                ['accepted', integer(pace.orders_accepted)],
                ['rejected', integer(pace.commands_rejected)],
                ['commitTime', `${ms(pace.commit_p50_ms)} / ${ms(pace.commit_p99_ms)}`],
                ['syncTime', `${ms(pace.sync_p50_ms)} / ${ms(pace.sync_p99_ms)}`],
                ['loopLag', ms(pace.loop_lag_ms)],
                ['waiting', `${pace.commands_waiting} / ${integer(pace.commands_waiting_max)}`],
              ]}
            />
          </Panel>
        )}
        {people && (
          <Panel title="accounts">
            <Pairs
              of={[
                ['users', integer(people.total_users)],
                ['accounts', integer(people.total_count)],
                ['withPositions', integer(people.with_positions_count)],
                ['withOrders', integer(people.with_orders_count)],
                ['frozen', integer(people.frozen_count)],
                ['liquidating', integer(people.liquidating_count), people.liquidating_count ? 'wrong' : ''],
              ]}
            />
          </Panel>
        )}
        {capital && (
          <Panel title="capital">
            <Pairs
              of={[
                ['balance', money(capital.total_balance)],
                ['margin', money(capital.total_margin_used)],
                ['available', money(capital.total_available)],
                ['deposited', money(capital.total_deposit)],
                ['withdrawn', money(capital.total_withdraw)],
                ['fee', money(capital.total_commission)],
              ]}
            />
          </Panel>
        )}
        {storage && (
          <Panel title="storage">
            <Pairs
              of={[
                ['diskFree', `${gib(storage.disk.free_bytes)} / ${gib(storage.disk.total_bytes)}`],
                ['log', gib(storage.log.bytes)],
                ['history', t('rows', integer(storage.history.rows))],
                ['snapshot', storage.snapshot ? formatTime(storage.snapshot.time_ns, 'moment') : undefined],
              ]}
            />
          </Panel>
        )}
        {system && (
          <Panel title="system">
            <Pairs
              of={[
                ['tradingDay', system.trading_day],
                ['uptime', `${(system.uptime_seconds / 3600).toFixed(1)} h`],
                ['connections', `${system.connections} / ${integer(system.connections_max)}`],
                ['sockets', system.ws_connections],
                ['instruments', system.instruments],
                ['entries', integer(system.log_index)],
              ]}
            />
          </Panel>
        )}
      </div>
    </Page>
  )
}
