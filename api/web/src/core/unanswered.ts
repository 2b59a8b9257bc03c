/**
 * The writes that have had no answer. They stay in this browser under their user's id, so they outlast a reload, a
 * closed tab and a logout. Only checksums are stored, never a request's content.
 */
import { readPreference, savePreference } from './storage'

const NAME = 'unanswered'
const STORED_MAX = 100

export interface Attempt {
  topic: number // the checksum of what a changed retry has in common with this request
  checksum: number // of the whole request
  key: string // the idempotency key
  time_ms: number // of the first attempt with that key
  confirmedAfter?: number | undefined // the log index of the equal payment that the user was asked about
  isDismissed?: boolean // the user has chosen to send another request on that topic
}

/** Return the 32-bit FNV-1a hash of a value's JSON. `crypto.subtle` is not used because it needs HTTPS or localhost. */
export function checksumOf(value: unknown): number {
  let hash = 0x811c9dc5
  for (const byte of new TextEncoder().encode(JSON.stringify(value))) hash = Math.imul(hash ^ byte, 0x01000193)
  return hash
}

export const storedAttempts = (): Attempt[] => JSON.parse(readPreference(NAME) ?? '[]')

const otherAttempts = ({ key }: Attempt) => storedAttempts().filter((stored) => stored.key !== key)
const save = (attempts: Attempt[]) => savePreference(NAME, JSON.stringify(attempts.slice(-STORED_MAX)))

export const storeAttempt = (attempt: Attempt): void => save([...otherAttempts(attempt), attempt])

export const removeAttempt = (attempt: Attempt): void => save(otherAttempts(attempt))
