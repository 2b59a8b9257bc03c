/** Dialog that sets the stop loss and take profit of a position or a working order. */
import type { Conditional, Order, Position } from '../core/api'
import {
  attachBracket,
  cancelConditional,
  legsOfOrder,
  legsOfPosition,
  protectedLots,
  protectPosition,
} from '../core/conditionals'
import { fetchInstrument } from '../core/instruments'
import { showResult } from '../core/results'
import { accountSignal, lastPrice, priceIn } from '../core/state'
import type { Side } from '../core/trading'
import { confirmTriggers } from '../core/triggers'
import { orderSide, t } from '../core/words'
import { Form, type Values } from './Form'

type Target = ({ order: Order } | { position: Position; side: Side; volume: number }) & {
  stop_loss?: number
  take_profit?: number
}

export const bracketTarget = accountSignal<Target | undefined>(undefined)

/** Describe legs by their trigger prices, such as "69900 / 70100". */
export function describeLegs(legs: Conditional[]): string {
  const prices = (kind: string) =>
    [
      ...new Set(
        legs.filter((one) => one.condition_type === kind).map((one) => priceIn(one.instrument_id, one.trigger_price)),
      ),
    ].join(', ') || '–'
  return `${prices('STOP_LOSS')} / ${prices('TAKE_PROFIT')}`
}

export function BracketDialog() {
  const target = bracketTarget.value
  if (!target) return null
  const { account_id, instrument_id } = 'order' in target ? target.order : target.position
  const legs = 'order' in target ? legsOfOrder(target.order) : legsOfPosition(instrument_id, target.side)
  const close = () => document.querySelector<HTMLDialogElement>('dialog.bracket')?.close() // this returns the focus to where it was
  const current = (kind: string) => legs.find((one) => one.condition_type === kind)?.trigger_price
  const save = async ({ volume, ...prices }: Values) => {
    if (prices.stop_loss === undefined && prices.take_profit === undefined) return remove()
    if ('side' in target && !(Number.isInteger(volume) && Number(volume) >= 1 && Number(volume) <= target.volume))
      throw new Error(`${t('volume')}: 1–${target.volume}`)
    confirmTriggers(await fetchInstrument(instrument_id), Object.values(prices).map(Number))
    const saved = await ('order' in target
      ? attachBracket(account_id, { order_id: target.order.order_id }, prices)
      : protectPosition(target.position, target.side, Number(volume), prices))
    close()
    showResult(`${t('bracket')} ${instrument_id}: ${describeLegs(saved)}`)
  }
  const remove = async () => {
    if (!legs.length) throw new Error(t('required', t('bracket')))
    const results = []
    for (const leg of legs) results.push(await cancelConditional(leg))
    close()
    showResult(results.join('\n'))
  }
  return (
    <dialog
      ref={(box) => {
        if (box && !box.dataset.shown) {
          box.dataset.shown = 'yes'
          box.showModal()
        }
      }}
      class="bracket"
      onClose={() => {
        bracketTarget.value = undefined
      }}
      aria-label={t('bracket')}
    >
      <h2>
        {t('bracket')} · {instrument_id}{' '}
        {'order' in target
          ? `${orderSide(target.order)} ${target.order.volume} @ ${priceIn(instrument_id, target.order.price)}`
          : `${t(target.side)} ${target.volume}`}
      </h2>
      <p class="dim">
        {t('aboutBracket')} {legs.length > 0 && t('replacesBracket', describeLegs(legs))}
      </p>
      <p>
        {t('last')} <b>{priceIn(instrument_id, lastPrice(instrument_id))}</b>
      </p>
      <Form
        action="save"
        send={save}
        fields={[
          {
            name: 'stop_loss',
            label: 'STOP_LOSS',
            type: 'number',
            optional: true,
            focus: true,
            value: target.stop_loss ?? current('STOP_LOSS'),
          },
          {
            name: 'take_profit',
            label: 'TAKE_PROFIT',
            type: 'number',
            optional: true,
            value: target.take_profit ?? current('TAKE_PROFIT'),
          },
          ...('order' in target
            ? []
            : [
                {
                  name: 'volume',
                  label: 'volume',
                  type: 'number',
                  value: Math.min(protectedLots(legs) || Infinity, target.volume),
                } as const,
              ]),
        ]}
      />
      <button type="button" class="quiet" aria-label={t('closeDialog')} onClick={close}>
        ×
      </button>
    </dialog>
  )
}
