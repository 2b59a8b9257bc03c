/** The Overview's charts: the load, the accounts by risk level, and the users' turnover. */
import { useMemo, useState } from 'preact/hooks'
import type { Cluster, MarginSummary, Turnover } from '../../core/api'
import { formatTime, integer, ms } from '../../core/format'
import { useQuery } from '../../core/queries'
import { href } from '../../core/route'
import { language, t } from '../../core/words'
import { Samples } from '../../parts/ClusterGraphs'
import { Line } from '../../parts/Line'
import { LEVELS } from './Risk'

/** A chart's frame while it has no line to draw. */
function Blank({ label, text }: { label: string; text: string }) {
  return (
    <figure class="curve blank">
      <figcaption>{label}</figcaption>
      <p class="empty">{text}</p>
    </figure>
  )
}

/** The order rate and commit latency since the page was opened, for at most two minutes. */
export function LoadCharts({ cluster }: { cluster: Cluster | undefined }) {
  const [samples] = useState(() => new Samples())
  const all = useMemo(() => {
    if (cluster) samples.record(Date.now(), [cluster])
    return samples.all
  }, [cluster])
  const [rateLabel, latencyLabel] = [t('ordersPerSecond'), t('meanCommitTime')]
  if (all.length < 2)
    return (
      <>
        <Blank label={rateLabel} text={t('measuring')} />
        <Blank label={latencyLabel} text={t('measuring')} />
      </>
    )
  const rates = all.map((sample) => ({ at: formatTime(sample.at * 1e6), value: sample.orders }))
  const latencies = all.map((sample) => ({ at: formatTime(sample.at * 1e6), value: sample.latency_ms ?? 0 }))
  return (
    <>
      <Line label={rateLabel} points={rates} show={(rate) => rate.toFixed(1)} floor={0} ceiling={1} />
      <Line label={latencyLabel} points={latencies} show={ms} floor={0} ceiling={1} />
    </>
  )
}

export function RiskLevels({ summary }: { summary: MarginSummary | undefined }) {
  const most = Math.max(1, ...Object.values(summary?.by_level ?? {}))
  return (
    <figure class="curve">
      <figcaption>{t('accountsByLevel')}</figcaption>
      <div class="levels">
        {LEVELS.map((level) => {
          const count = summary?.by_level[level] ?? 0
          return (
            <a key={level} href={`${href('admin', 'risk')}?level=${level}`}>
              <span>{t(level)}</span>
              <span class="track">
                {count > 0 && <i class={level} style={{ width: `${(100 * count) / most}%` }} />}
              </span>
              <b>{summary ? integer(count) : '…'}</b>
            </a>
          )
        })}
      </div>
    </figure>
  )
}

/** Format an amount as 12.5M or 1250万. */
const compact = (yuan: number) =>
  yuan.toLocaleString(language.value === 'zh' ? 'zh-CN' : 'en-US', { notation: 'compact', maximumFractionDigits: 2 })

/** Settled days do not change, so the history is read only once. */
export function TurnoverChart() {
  const { data, error } = useQuery<Turnover>('/admin/market/turnover')
  const label = t('usersTurnover')
  if (!data) return <Blank label={label} text={error || '…'} />
  const points = data.days.map((day) => ({ at: day.trading_day, value: day.turnover }))
  const [first] = points
  if (!first) return <Blank label={label} text={t('turnoverComesLater')} />
  if (points.length === 1) return <Blank label={label} text={`${first.at}: ${t('yuan', compact(first.value))}`} />
  const caption = data.notes.length ? `${label} ${t('incompleteHistory')}` : label
  return <Line label={caption} points={points} show={compact} floor={0} ceiling={1} leastStep={1} />
}
