/**
 * The selected account as REST returns it, for its risk level and its withdrawable amount.
 *
 * Prices change those without a push, and the page lacks the rules to compute them. A notice is not enough either: the
 * exchange delays one that repeats a recent level. So an account that uses margin is also polled.
 */
import type { Account } from './api'
import { useChannel, useDebouncedChange, useQuery } from './queries'
import { account } from './state'

const POLL_MS = 5_000

export function useAccountRead(): Account | undefined {
  const pushed = account.value
  const path = pushed && `/api/account/${pushed.account_id}`
  const { data, refetch } = useQuery<Account>(path, pushed?.margin ? POLL_MS : 0)
  useChannel('notices', refetch)
  useDebouncedChange(pushed, refetch)
  return data
}
