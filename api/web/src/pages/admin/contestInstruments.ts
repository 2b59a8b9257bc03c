/** The contest form accepts the names that the search box knows, such as RB, ta or 螺纹钢. */
import type { Instrument } from '../../core/api'
import { nameOfId } from '../../core/productNames'
import { hasEnded, knownNames } from '../../core/products'

/** Return the id of the contract or product that a text names, or undefined unless there is exactly one. */
function idOf(text: string, listed: Instrument[]): string | undefined {
  const wanted = text.toLowerCase()
  const ids = new Set<string>()
  for (const contract of listed) {
    for (const name of knownNames(contract).map((known) => known.toLowerCase())) {
      if (name === wanted) ids.add(contract.instrument_id)
      else if (contract.product && name.replace(/ ?\d{3,4}$/, '') === wanted)
        ids.add(`${contract.exchange_id}.${contract.product}`)
    }
  }
  return ids.size === 1 ? [...ids][0] : undefined
}

/** Return the name that the form shows for an id, or the id itself if the form would not read that name back. */
export function editableName(id: string, all: Iterable<Instrument>): string {
  const name = nameOfId(id)
  return contestInstruments(name, all).join() === id ? name : id
}

/** Split a typed list into ids. An unknown or ambiguous word stays as it is, for the exchange to judge. */
export function contestInstruments(typed: string, all: Iterable<Instrument>): string[] {
  const listed = [...all].filter((contract) => !hasEnded(contract))
  const byWord = (part: string) => part.split(/\s+/).map((word) => idOf(word, listed) ?? word)
  return typed
    .normalize('NFKC')
    .split(/[,;、]/)
    .map((part) => part.trim())
    .filter(Boolean)
    .flatMap((part) => idOf(part, listed) ?? byWord(part))
}
