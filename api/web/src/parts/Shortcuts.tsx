/** The terminal's keyboard shortcuts, and the dialog that lists them. */
import { useEffect, useRef, useState } from 'preact/hooks'
import type { Instrument } from '../core/api'
import {
  ACTIONS,
  NAMES,
  REPEATABLE,
  actionOf,
  isEnabled,
  isTyping,
  keyLabel,
  keyOf,
  oneKeyOrders,
  rebind,
  shortcutOf,
  type Action,
} from '../core/keys'
import { runAction } from '../core/results'
import { account } from '../core/state'
import {
  LOTS,
  OFFSETS,
  PRICE_MODES,
  fixedPrice,
  followBook,
  offset,
  priceMode,
  send,
  stepPrice,
  volume,
} from '../core/ticket'
import { cancelAll } from '../core/trading'
import { t } from '../core/words'
import { Button } from './Button'
import { OneKeySwitch } from './Ticket'

const after = <T,>(all: readonly T[], one: unknown): T => all[(all.indexOf(one as T) + 1) % all.length]!

export function Shortcuts({ instrument }: { instrument: Instrument }) {
  const [listed, list] = useState(false)
  const handlers = useRef<Partial<Record<Action, () => unknown>>>({})
  handlers.current = {
    help: () => list((shown) => !shown),
    ...(account.value && {
      buy: () => send(instrument, 'BUY'),
      sell: () => send(instrument, 'SELL'),
      closeShort: () => send(instrument, 'BUY', 'ONLY_CLOSE'),
      closeLong: () => send(instrument, 'SELL', 'ONLY_CLOSE'),
      up: () => stepPrice(instrument, 1),
      down: () => stepPrice(instrument, -1),
      up10: () => stepPrice(instrument, 10),
      down10: () => stepPrice(instrument, -10),
      centre: () => followBook('latest'),
      priceMode: () =>
        followBook(fixedPrice.value === undefined ? after(PRICE_MODES, priceMode.value) : priceMode.value),
      offset: () => {
        offset.value = after(OFFSETS, offset.value)
      },
      cancelAll: () => runAction(() => cancelAll(instrument.instrument_id)),
      accountPanel: () => document.querySelector<HTMLElement>('.own [aria-selected=true]')?.focus(),
    }),
  }
  useEffect(() => {
    const press = (event: KeyboardEvent) => {
      const at = event.target as HTMLElement
      if (at.closest('header input, header select, .menu[open], dialog, table input, .form') && event.key !== '?')
        return
      const lots = oneKeyOrders.value && isTyping(event) && LOTS[Number(event.key) - 1]
      if (lots) {
        event.preventDefault()
        volume.value = lots
      }
      const action = actionOf(event)
      const handler = action && handlers.current[action]
      if (!handler || (event.key === ' ' && at.closest('button, summary, a, [type=checkbox]'))) return
      if (event.key.startsWith('Arrow') && at.closest('input:not(#price)')) return // the arrows change the focused field
      event.preventDefault()
      if (!event.repeat || REPEATABLE.includes(action)) handler()
    }
    document.addEventListener('keydown', press) // before the window's listener, which gives other keys to the search
    return () => document.removeEventListener('keydown', press)
  }, [])
  return listed ? <KeyDialog close={() => list(false)} /> : null
}

/** Dialog that lists the keyboard shortcuts and lets the user rebind them. */
function KeyDialog({ close }: { close: () => void }) {
  const [rebinding, setRebinding] = useState<Action>()
  return (
    <dialog
      ref={(box) => {
        if (box && !box.open) box.showModal()
      }}
      onClose={close}
      aria-label={t('keys')}
    >
      <h2>{t('keys')}</h2>
      <p class="dim">{t('aboutOneKey')}</p>
      <OneKeySwitch />
      <table>
        <tbody>
          {(Object.keys(ACTIONS) as Action[]).map((action) => (
            <tr key={action} class={isEnabled(action) ? '' : 'dim'}>
              <td>{t(NAMES[action])}</td>
              <td>
                <button
                  type="button"
                  class="quiet"
                  onClick={() => setRebinding(action)}
                  onKeyDown={(event) => {
                    if (rebinding !== action || event.key === 'Tab' || event.key === 'Shift') return
                    event.preventDefault()
                    event.stopPropagation()
                    rebind(action, shortcutOf(event))
                    setRebinding(undefined)
                  }}
                >
                  <kbd>{rebinding === action ? t('pressKey') : keyLabel(keyOf(action))}</kbd>
                </button>
              </td>
            </tr>
          ))}
          <tr class={oneKeyOrders.value ? '' : 'dim'}>
            <td>{t('keyLots')}</td>
            <td>
              <kbd>1</kbd>–<kbd>5</kbd> {LOTS.join(' ')}
            </td>
          </tr>
        </tbody>
      </table>
      <div class="ends">
        <Button
          label="resetDefaults"
          onClick={() => {
            for (const action of Object.keys(ACTIONS) as Action[]) rebind(action, undefined)
            setRebinding(undefined)
          }}
        />
        <button type="button" class="main" onClick={close}>
          {t('closeDialog')}
        </button>
      </div>
    </dialog>
  )
}
