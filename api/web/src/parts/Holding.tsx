/** The position in one contract, beside the ticket. It is for narrow windows, where the list is out of view. */
import type { Instrument } from '../core/api'
import { exactPrice, money, signed, trend } from '../core/format'
import { heldPositions } from '../core/state'
import { sides } from '../core/trading'
import { t } from '../core/words'
import { unrealized } from './AccountTables'

export function Holding({ instrument }: { instrument: Instrument }) {
  const held = sides(heldPositions.value.filter((position) => position.instrument_id === instrument.instrument_id))
  const only = held.length === 1 ? held[0] : undefined // with both sides, there is no room for their prices
  return (
    <div class="holding" role="group" aria-label={t('positions')}>
      {!held.length && <p class="dim">{t('noPosition')}</p>}
      {held.map((row) => {
        const profit = unrealized(row)
        return (
          <p key={row.side}>
            <b class={row.side === 'long' ? 'up' : 'down'}>
              {t(row.side)} {row.volume}
            </b>
            <span class={trend(profit)}>{signed(money(profit), profit)}</span>
          </p>
        )
      })}
      {only && (
        <p>
          <small>{t('entryPrice')}</small>
          <span>{exactPrice(only.position[`open_price_${only.side}`], instrument.price_tick)}</span>
        </p>
      )}
    </div>
  )
}
