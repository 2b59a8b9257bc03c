/** Live quotes of the main contracts by exchange and sector, of all months, and of the watchlist. */
import { useEffect } from 'preact/hooks'
import type { Instrument } from '../core/api'
import { percent, price, trend, signed, integer } from '../core/format'
import { exchangeName, exchangesOf, grouped, groupName, hasEnded, instrumentName, phaseName } from '../core/products'
import { filter, route } from '../core/route'
import { useQuery } from '../core/queries'
import { instruments, tick, updateInstruments, watchTicks } from '../core/state'
import { searchText } from '../core/tables'
import { star, starred } from '../core/watchlist'
import { t } from '../core/words'
import { Choice, Page } from '../parts/Layout'
import { List, type Column } from '../parts/List'
import { MainMark } from '../parts/MainMark'
import { openInstrument } from '../parts/Shell'

const PHASE_MS = 5_000 // polling interval for phases and new listings
const PAGE_SIZE = 100 // rows, which all update live

type Listed = { instruments: Instrument[] }

/** Merge the latest tick into a row. Cells call this themselves, so a tick redraws only the cells of one row. */
const now = (row: Instrument, peek = false) => {
  const seen = tick(row.instrument_id)
  return { ...row, ...(peek ? seen.peek() : seen.value) }
}
const change = (row: Instrument) => (row.last_price && row.pre_settlement ? row.last_price - row.pre_settlement : null)
const part = (row: Instrument) => {
  const by = change(row)
  return by === null ? null : by / row.pre_settlement!
}

function Cell({ row, show }: { row: Instrument; show: (row: Instrument) => string }) {
  return <>{show(now(row))}</>
}
function Moved({ row, show }: { row: Instrument; show: (row: Instrument) => string }) {
  const at = now(row)
  return <span class={trend(change(at))}>{show(at)}</span>
}

function Best({ row, side: which }: { row: Instrument; side: 'bid_price' | 'ask_price' }) {
  return <>{price(tick(row.instrument_id).value?.[which], row.price_tick)}</>
}

const codeColumn = (marksSimulated: boolean): Column<Instrument> => ({
  title: 'instrument',
  of: (o) => o.instrument_id,
  show: (o) => (
    <>
      <b>{o.instrument_id}</b>
      {route.value.query.get('months') === 'all' && <MainMark id={o.instrument_id} />}
      {marksSimulated && o.simulated && <em class="simulated r2">{t('simulated')}</em>}
      <small class="narrow-only">{instrumentName(o)}</small>
    </>
  ),
})

const COLUMNS: Column<Instrument>[] = [
  { title: 'name', of: instrumentName, rank: 2 },
  {
    title: 'last',
    of: (o) => now(o, true).last_price,
    show: (o) => <Moved row={o} show={(at) => price(at.last_price, o.price_tick)} />,
  },
  {
    title: 'change',
    of: (o) => change(now(o, true)),
    show: (o) => <Moved row={o} show={(at) => signed(price(change(at), o.price_tick), change(at) ?? 0)} />,
    rank: 2,
  },
  {
    title: 'changePercent',
    of: (o) => part(now(o, true)),
    show: (o) => <Moved row={o} show={(at) => signed(percent(part(at)), part(at) ?? 0)} />,
  },
  {
    title: 'dayVolume',
    of: (o) => now(o, true).volume,
    show: (o) => <Cell row={o} show={(at) => integer(at.volume)} />,
    rank: 2,
  },
  {
    title: 'openInterest',
    of: (o) => now(o, true).open_interest,
    show: (o) => <Cell row={o} show={(at) => integer(at.open_interest)} />,
    rank: 2,
  },
  {
    title: 'bidPrice',
    of: (o) => tick(o.instrument_id).peek()?.bid_price,
    show: (o) => <Best row={o} side="bid_price" />,
    rank: 3,
  },
  {
    title: 'askPrice',
    of: (o) => tick(o.instrument_id).peek()?.ask_price,
    show: (o) => <Best row={o} side="ask_price" />,
    rank: 3,
  },
  {
    title: 'dayHigh',
    of: (o) => now(o, true).high,
    show: (o) => <Cell row={o} show={(at) => price(at.high, o.price_tick)} />,
    rank: 3,
  },
  {
    title: 'dayLow',
    of: (o) => now(o, true).low,
    show: (o) => <Cell row={o} show={(at) => price(at.low, o.price_tick)} />,
    rank: 3,
  },
  { title: 'preSettlement', of: (o) => o.pre_settlement, show: (o) => price(o.pre_settlement, o.price_tick), rank: 3 },
  {
    title: 'phase',
    of: phaseName,
    show: (o) => (
      <>
        <span class={`dot ${o.phase}`} /> {phaseName(o)}
      </>
    ),
    rank: 2,
  },
]

export default function Market() {
  const only = route.value.query.get('show') ?? 'all'
  const needle = searchText(route.value.query.get('market.q') ?? '')
  const months = route.value.query.get('months') ?? 'main'
  const mainOnly = months === 'main' && only !== 'watched' && !needle // a search finds every month
  const { data: fresh, error } = useQuery<Listed>(
    `/api/market/instruments?${mainOnly ? 'main' : 'live'}=true`,
    PHASE_MS,
  )
  useEffect(() => {
    if (fresh) updateInstruments(fresh.instruments)
  }, [fresh])
  const listed = [...instruments.value.values()].filter((one) => !hasEnded(one))
  const exchanges = exchangesOf(listed)
  const chosen = mainOnly ? [...(fresh?.instruments ?? []), ...listed.filter((one) => !one.product)] : listed
  const shown = grouped(
    chosen.filter(
      (one) =>
        only === 'all' || (only === 'watched' ? starred.value.includes(one.instrument_id) : one.exchange_id === only),
    ),
    exchanges,
  )
  // If all prices are simulated, the page's title says so once.
  const hasOtherPrices = shown.some((one) => !one.simulated && one.volume > 0)
  const mark = (one: Instrument) => {
    const on = starred.value.includes(one.instrument_id)
    return (
      <button
        type="button"
        class="star"
        aria-pressed={on}
        aria-label={`${t('watched')} ${one.instrument_id}`}
        onClick={() => star(one.instrument_id)}
      >
        {on ? '★' : '☆'}
      </button>
    )
  }
  return (
    <Page title="market" about={shown.some((one) => one.simulated) ? t('simulatedPrices') : undefined}>
      <div class="market">
        <List
          name="market"
          rows={mainOnly && !fresh ? undefined : shown}
          error={error}
          group={groupName}
          pageSize={PAGE_SIZE}
          watch={watchTicks}
          columns={[codeColumn(hasOtherPrices), ...COLUMNS]}
          id={(one) => one.instrument_id}
          open={(one) => openInstrument(one.instrument_id)}
          actions={mark}
          tools={
            <>
              <Choice
                label="contractMonths"
                at={months}
                pick={(value) => filter('months', value === 'main' ? '' : value)}
                of={[
                  ['main', t('mainContracts')],
                  ['all', t('allMonths')],
                ]}
              />
              <Choice
                label="exchange"
                at={only}
                pick={(value) => filter('show', value === 'all' ? '' : value)}
                of={[
                  ['all', t('all')],
                  ['watched', `★ ${t('watched')}`],
                  ...exchanges.map((one) => [one, exchangeName(one)] as const),
                ]}
              />
            </>
          }
        />
      </div>
    </Page>
  )
}
