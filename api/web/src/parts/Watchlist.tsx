/** Live prices beside the chart: the instruments that the user has starred, holds or has opened, then the best known. */
import { useEffect, useMemo } from 'preact/hooks'
import type { Instrument } from '../core/api'
import { percent, price, signed, trend } from '../core/format'
import { hasEnded, instrumentName } from '../core/products'
import { href } from '../core/route'
import { account, heldPositions, instruments, mainContracts, tick, watchTicks, workingOrders } from '../core/state'
import { isTradable, star, starred, suggested } from '../core/watchlist'
import { t } from '../core/words'
import { ownContests } from './ContestBar'

const ROWS_MAX = 40

export function Watchlist({ current }: { current: string }) {
  const live = [...instruments.value.values()]
    .filter((one) => !hasEnded(one))
    .sort((a, b) => a.instrument_id.localeCompare(b.instrument_id))
  const held = heldPositions.value.map((one) => one.instrument_id)
  const ordered = workingOrders.value.map((one) => one.instrument_id)
  const contest = ownContests.value?.find((one) => one.account_id === account.value?.account_id)
  const simulated = live.some((one) => one.simulated)
  const tradable = live.filter((one) => isTradable(one, simulated, contest?.instruments))
  const usual = useMemo(
    () => suggested(tradable, mainContracts.value, ROWS_MAX),
    [tradable.map((one) => one.instrument_id).join(), [...mainContracts.value].join()],
  ) // fixed, so that rows do not move under the pointer
  const unusual = [...ordered, current].filter((id) => !usual.includes(id))
  const ids = new Set([...starred.value.toSorted(), ...held.toSorted(), ...unusual.toSorted(), ...usual])
  const byId = new Map(live.map((one) => [one.instrument_id, one]))
  const rows = [...ids].flatMap((id) => byId.get(id) ?? [])
  const names = rows.map((one) => one.instrument_id)
  useEffect(() => watchTicks(names), [names.toSorted().join()])
  return (
    <ul class="watchlist">
      {rows.map((one) => (
        <Row
          key={one.instrument_id}
          instrument={one}
          current={one.instrument_id === current}
          isHeld={held.includes(one.instrument_id)}
        />
      ))}
    </ul>
  )
}

function Row({ instrument, current, isHeld }: { instrument: Instrument; current: boolean; isHeld: boolean }) {
  const { instrument_id: id, pre_settlement: from } = instrument
  const last = tick(id).value?.last_price ?? instrument.last_price
  const change = last && from ? last / from - 1 : 0
  const on = starred.value.includes(id)
  return (
    <li>
      <button
        type="button"
        class="star"
        tabIndex={current ? 0 : -1}
        aria-pressed={on}
        aria-label={`${t('watched')} ${id}`}
        onClick={() => star(id)}
      >
        {on ? '★' : '☆'}
      </button>
      <a href={href('trade', id)} aria-current={current || undefined} title={`${id} ${instrumentName(instrument)}`}>
        <b>
          {id.split('.')[1]}
          {isHeld && (
            <span class="held" title={t('positions')}>
              ●
            </span>
          )}
        </b>
        <b class={trend(change)}>{price(last, instrument.price_tick)}</b>
        <small>
          {instrumentName(instrument).replace(/ ?\d{3,4}$/, (month) => (id.endsWith(month.trim()) ? '' : month))}
        </small>
        <small class={trend(change)}>{signed(percent(change), change)}</small>
      </a>
    </li>
  )
}
