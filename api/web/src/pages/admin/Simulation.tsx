/** Start, stop and steer the simulated market, and see the recording that is being played. */
import { useState } from 'preact/hooks'
import type { GeneratedProduct, GeneratorStatus } from '../../core/api'
import { formatTime, integer, percent, signed } from '../../core/format'
import { groupOfId, nameOfId, placeOfId } from '../../core/productNames'
import { useQuery } from '../../core/queries'
import { runAction } from '../../core/results'
import { call } from '../../core/session'
import { t, type Word } from '../../core/words'
import { Button } from '../../parts/Button'
import { Form, type Field, type Values } from '../../parts/Form'
import { Choice, Loading, Page, Pairs, Panel } from '../../parts/Layout'
import { List, type Column } from '../../parts/List'
import { controlPlayback, isActive, playback } from '../../parts/PlaybackBar'
import { AffectedClasses } from '../contests/Neighbours'

const KINDS = ['trend', 'volatility', 'limit_up', 'limit_down'] as const
type Kind = (typeof KINDS)[number]
const MINUTES: Field = { name: 'minutes', label: 'scenarioMinutes', type: 'number', value: 10 }
const SIZES: Partial<Record<Kind, Field>> = {
  trend: { name: 'change', label: 'scenarioChange', type: 'number', value: 2 },
  volatility: { name: 'factor', label: 'scenarioFactor', type: 'number', value: 5 },
}

function describe({ scenario }: GeneratedProduct): string {
  if (!scenario) return ''
  const { kind, change, factor, end_ns } = scenario
  const size = change !== null ? signed(percent(change), change) : factor !== null ? `×${factor}` : ''
  return `${t(`scenario_${kind}` as Word)} ${size} · ${end_ns ? `${t('until')} ${formatTime(end_ns)}` : t('untilSettlement')}`
}

const nameAndCode = ({ product }: GeneratedProduct) => `${nameOfId(product)} (${product.split('.').at(-1)})`

const COLUMNS: Column<GeneratedProduct>[] = [
  { title: 'generatedProduct', of: nameAndCode },
  { title: 'scenario', of: describe },
  {
    title: 'minuteVolatility',
    of: (o) => o.profile.volatility,
    show: (o) => `${(o.profile.volatility * 100).toFixed(3)}%`,
    rank: 2,
  },
  { title: 'meanSpread', of: (o) => o.profile.spread, show: (o) => o.profile.spread.toFixed(2), rank: 3 },
  { title: 'minuteVolume', of: (o) => o.profile.volume, show: (o) => integer(o.profile.volume), rank: 3 },
]

export default function Simulation() {
  const { data, error, refetch } = useQuery<GeneratorStatus>('/admin/generator', 2_000)
  const [kind, setKind] = useState<Kind>('trend')
  const [chosen, choose] = useState<string>()
  const products = data?.products.toSorted((a, b) => placeOfId(a.product) - placeOfId(b.product)) ?? []
  const product = chosen ?? data?.products[0]?.product
  const post = async (action: string, body?: object) => {
    await call('POST', `/admin/generator/${action}`, body)
    refetch()
  }
  const begin = ({ change, ...values }: Values) =>
    post('scenario', {
      ...values,
      kind,
      change: change === undefined ? undefined : Number((Number(change) / 100).toFixed(6)),
    })
  const played = playback.value
  const size = SIZES[kind]
  return (
    <Page title="simulation">
      {!data ? (
        <Loading error={error} />
      ) : (
        <div class="panels">
          <Panel title="simulatedMarket">
            <p>{data.running ? t('generatorRunning') : t('generatorStopped')}</p>
            {data.running && (
              <details>
                <summary>{t('showSeed')}</summary>
                <code>{data.seed}</code>
              </details>
            )}
            <p class="dim">{t('aboutGenerator')}</p>
            {data.running ? (
              <Form key="stop" action="stopGenerator" fields={[]} send={() => post('stop')} />
            ) : (
              <Form
                key="start"
                action="startGenerator"
                send={(values) => post('start', values)}
                fields={[
                  { name: 'seed', label: 'seed', type: 'number', optional: true },
                  { name: 'history_days', label: 'historyDays', type: 'number', value: 60 },
                ]}
              />
            )}
          </Panel>
          {data.running && (
            <Panel title="scenario">
              <Choice
                label="scenario"
                at={kind}
                pick={setKind}
                of={KINDS.map((one) => [one, t(`scenario_${one}`)] as const)}
              />
              <Form
                key={kind}
                action="startScenario"
                send={begin}
                fields={[
                  {
                    name: 'product',
                    label: 'generatedProduct',
                    type: 'select',
                    optional: true,
                    value: product,
                    changed: choose,
                    options: [...products.map((one) => [one.product, nameAndCode(one)] as const), ['', t('all')]],
                  },
                  ...(size
                    ? [size, MINUTES]
                    : [{ ...MINUTES, value: undefined, optional: true, hint: t('untilSettlementByDefault') }]),
                ]}
              />
              <AffectedClasses product={product} />
            </Panel>
          )}
          <Panel title="recording">
            {played && isActive(played) ? (
              <>
                <Pairs
                  of={[
                    ['name', played.name],
                    ['instruments', played.instruments.map(nameOfId).join(', ')],
                    ['recordingStart', formatTime(played.start_ns, 'moment')],
                    ['recordingEnd', formatTime(played.end_ns, 'moment')],
                    ['reachedSpeed', played.reached_speed && `${played.reached_speed}×`],
                  ]}
                />
                <Form action="stopPlayback" fields={[]} danger="stop" send={() => controlPlayback('stop')} />
              </>
            ) : (
              <p class="dim">
                {t('noRecording')} <code>qaexchange market play FILE</code>
              </p>
            )}
          </Panel>
        </div>
      )}
      {data?.running && (
        <List
          name="products"
          rows={products}
          group={(one) => groupOfId(one.product)}
          columns={COLUMNS}
          id={(one) => one.product}
          pageSize={15}
          actions={(one) =>
            one.scenario && (
              <Button
                label="endScenario"
                onClick={() => runAction(() => post('scenario', { kind: 'none', product: one.product }))}
              />
            )
          }
        />
      )}
    </Page>
  )
}
