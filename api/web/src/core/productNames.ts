/** Names products and contracts that the API gives only by id, such as SHFE.rb or SHFE.rb2705. */
import { computed } from '@preact/signals'
import { instruments } from './instruments'
import { exchangesOf, grouped, groupName, instrumentName } from './products'

interface Entry {
  name: string
  group: string
  place: number // in the order of the Market page
}

const entries = computed(() => {
  const all = [...instruments.value.values()]
  const found = new Map<string, Entry>()
  for (const [place, month] of grouped(all, exchangesOf(all)).entries()) {
    const entry = { name: instrumentName(month), group: groupName(month), place }
    found.set(month.instrument_id, entry)
    const product = entry.name.replace(/ ?\d{3,4}$/, '')
    found.set(`${month.exchange_id}.${month.product}`, { ...entry, name: product })
  }
  return found
})

export const nameOfId = (id: string): string => entries.value.get(id)?.name || id

export const groupOfId = (id: string): string => entries.value.get(id)?.group ?? ''

export const placeOfId = (id: string): number => entries.value.get(id)?.place ?? entries.value.size
