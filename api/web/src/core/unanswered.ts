/**
 * The writes that have had no answer. They stay in this browser under their user's id, so they outlast a reload, a
 * closed tab and a logout. Only a request's path and checksum are stored, never its content.
 */
import { readPreference, savePreference } from './storage'

const NAME = 'unanswered'
const STORED_MAX = 100

export interface Attempt {
  path: string
  checksum: number
  key: string // the idempotency key
  time_ms: number // of the first attempt with that key
  isDismissed?: boolean // the user has chosen to send another request to that path
}

/** Return the 32-bit FNV-1a hash of a value's JSON. `crypto.subtle` is not used because it needs HTTPS or localhost. */
export function checksumOf(value: unknown): number {
  let hash = 0x811c9dc5
  for (const byte of new TextEncoder().encode(JSON.stringify(value))) hash = Math.imul(hash ^ byte, 0x01000193)
  return hash
}

export const storedAttempts = (): Attempt[] => JSON.parse(readPreference(NAME) ?? '[]')

const otherAttempts = ({ checksum }: Attempt) => storedAttempts().filter((stored) => stored.checksum !== checksum)
const save = (attempts: Attempt[]) => savePreference(NAME, JSON.stringify(attempts.slice(-STORED_MAX)))

export const storeAttempt = (attempt: Attempt): void => save([...otherAttempts(attempt), attempt])

export const removeAttempt = (attempt: Attempt): void => save(otherAttempts(attempt))
