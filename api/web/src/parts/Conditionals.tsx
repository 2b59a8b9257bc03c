/** List of conditional orders, with a form to place or amend one. */
import type { Conditional, Instrument } from '../core/api'
import { useState } from 'preact/hooks'
import { cancelConditional, checkNotReached, pendingConditionals } from '../core/conditionals'
import { fetchInstrument } from '../core/instruments'
import { withKey } from '../core/idempotency'
import { useQuery, useChannel } from '../core/queries'
import { runAction } from '../core/results'
import { call } from '../core/session'
import { account, lastPrice, priceIn } from '../core/state'
import { roundToTick } from '../core/trading'
import { confirmTriggers } from '../core/triggers'
import { inLanguage, t, type Word } from '../core/words'
import { Button } from './Button'
import { Form, type Values } from './Form'
import { List } from './List'
import { CONDITIONALS } from './AccountTables'

const WHEN = {
  name: 'trigger_condition',
  label: 'when',
  type: 'select',
  options: [
    ['LE', '≤'],
    ['GE', '≥'],
  ],
} as const

/**
 * Return the id of the named contract. Throws an Error if a price is off its tick, if the order would trigger
 * immediately, or if the user declines a distant trigger.
 */
async function checkPrices(name: string, values: Values, isBracket = false): Promise<string> {
  const instrument = await fetchInstrument(name)
  const tick = instrument.price_tick
  for (const price of [values.trigger_price, values.limit_price])
    if (typeof price === 'number' && roundToTick(price, tick) !== price) throw new Error(t('offTick', price, tick))
  const trigger = Number(values.trigger_price)
  if (!isBracket) checkNotReached(instrument, String(values.trigger_condition), trigger) // the exchange checks a bracket
  confirmTriggers(instrument, [trigger])
  return instrument.instrument_id
}

export function Conditionals({
  instrument,
  small = true,
  status = '',
}: {
  instrument?: Instrument | undefined
  small?: boolean
  status?: string
}) {
  const id = account.value?.account_id
  const { data, error, refetch } = useQuery<{ orders: Conditional[]; total: number }>(
    id && `/api/order/conditional/list?account_id=${id}&page_size=200${status ? `&status=${status}` : ''}`,
  )
  useChannel('conditional', refetch)
  const [chosen, choose] = useState<Conditional>()
  const end = (one: Conditional) =>
    one.status === 'PENDING' && (
      <span class="part">
        <Button label="amend" onClick={() => choose(one)} />
        <Button label="cancel" onClick={() => runAction(() => cancelConditional(one))} />
      </span>
    )
  const change = async (values: Values) => {
    await checkPrices(chosen!.instrument_id, values, Boolean(chosen!.bracket_id))
    await call('PUT', `/api/order/conditional/${chosen!.conditional_order_id}`, values)
    refetch()
    choose(undefined)
  }
  const send = async (values: Values) => {
    const instrument_id = await checkPrices(String(values.instrument_id), values)
    const order = {
      ...values,
      instrument_id,
      account_id: id,
      condition_type: 'PRICE_TOUCH',
      order_type: values.limit_price === undefined ? 'MARKET' : 'LIMIT',
    }
    const path = '/api/order/conditional'
    const placed = await withKey(path, order, (key) =>
      call<Conditional>('POST', path, { ...order, client_order_id: key }),
    )
    refetch()
    return `${placed.conditional_order_id} ${instrument_id} ${t(placed.status as Word)}${placed.warning ? `. ${inLanguage([placed.warning_zh ?? placed.warning, placed.warning])}` : ''}`
  }
  const now = instrument && lastPrice(instrument.instrument_id)
  const pending = status && status !== 'PENDING' ? [] : pendingConditionals.value
  const rows =
    data || pending.length ? [...pending, ...(data?.orders ?? []).filter((one) => one.status !== 'PENDING')] : undefined
  return (
    <div class={small ? 'split' : 'stack'}>
      <List
        name="conditional"
        rows={rows}
        columns={CONDITIONALS}
        id={(one) => one.conditional_order_id}
        actions={end}
        small={small}
        error={error}
      />
      {chosen ? (
        <Form
          key={chosen.conditional_order_id}
          wide={!small}
          action="update"
          send={change}
          fields={[
            ...(chosen.bracket_id
              ? []
              : [
                  { name: 'volume', label: 'volume', type: 'number', value: chosen.volume } as const,
                  { ...WHEN, value: chosen.trigger_condition },
                ]),
            { name: 'trigger_price', label: 'trigger', type: 'number', value: chosen.trigger_price },
            ...(chosen.limit_price === null
              ? []
              : [{ name: 'limit_price', label: 'price', type: 'number', value: chosen.limit_price } as const]),
          ]}
        >
          <p class="ends">
            {chosen.conditional_order_id} {chosen.instrument_id}{' '}
            <Button label="create" onClick={() => choose(undefined)} />
          </p>
        </Form>
      ) : (
        <Form
          key={instrument?.instrument_id}
          wide={!small}
          action="place"
          send={send}
          fields={[
            { name: 'instrument_id', label: 'instrument', value: instrument?.instrument_id ?? '' },
            {
              name: 'direction',
              label: 'side',
              type: 'select',
              value: 'SELL',
              options: [
                ['SELL', t('sell')],
                ['BUY', t('buy')],
              ],
            },
            {
              name: 'offset',
              label: 'offset',
              type: 'select',
              options: [
                ['CLOSEANY', t('CLOSE')],
                ['OPEN', t('OPEN')],
              ],
            },
            { name: 'volume', label: 'volume', type: 'number', value: 1 },
            WHEN,
            {
              name: 'trigger_price',
              label: 'trigger',
              type: 'number',
              hint: now ? `${t('last')} ${priceIn(instrument.instrument_id, now)}` : '',
            },
            { name: 'limit_price', label: 'price', type: 'number', optional: true, hint: t('emptyMarket') },
          ]}
        />
      )}
    </div>
  )
}
