/** Warns of a trigger price that is probably a typing error, such as a price in a field that takes ticks. */
import type { Instrument } from './api'
import { price } from './format'
import { confirmOrStop } from './questions'
import { t } from './words'

const REACH = 0.2 // how far from its last price a contract without price limits is expected to move

type Triggers = (number | undefined)[]

/** Return a question if a trigger price is out of the day's reach, or else an empty string. */
export function triggerQuestion(instrument: Instrument, triggers: Triggers): string {
  const { lower_limit, upper_limit, last_price, pre_settlement, price_tick } = instrument
  const last = last_price || pre_settlement
  if (!last) return ''
  const low = lower_limit ?? last * (1 - REACH)
  const high = upper_limit ?? last * (1 + REACH)
  const distant = triggers.filter((trigger) => trigger !== undefined && (trigger < low || trigger > high))
  if (!distant.length) return ''
  const shown = (value: number | undefined) => price(value, price_tick)
  return t('distantTrigger', distant.map(shown).join(', '), shown(last))
}

/** Ask about trigger prices that are out of the day's reach. Throws Declined. */
export function confirmTriggers(instrument: Instrument, triggers: Triggers): void {
  const question = triggerQuestion(instrument, triggers)
  if (question) confirmOrStop(question)
}
