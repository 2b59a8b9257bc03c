/** The result of the user's last action. It appears under the ticket, or as a toast if that line is not in view. */
import { holdButton } from './buttons'
import { notifications, notify } from './notifications'
import { accountId, accountSignal, accounts } from './state'
import { t } from './words'

export const lastResult = accountSignal<{ text: string; isError: boolean; orders?: string[] }>({
  text: '',
  isError: false,
})

/** Return true if the result is visible from its first line to its last. A tab bar or a panel's edge may hide them. */
function resultInView(): boolean {
  const result = document.getElementById('result')
  if (!result) return false
  const { left, width, top, bottom } = result.getBoundingClientRect()
  return [top + 1, bottom - 1].every((y) => result.contains(document.elementFromPoint(left + width / 2, y)))
}

/** Show a result. `orders` are the ids of new orders, whose live status then replaces the text and its toast. */
export function showResult(text: string, isError = false, orders?: string[]): void {
  lastResult.value = { text, isError, orders }
  if (!text) return
  // Wait until the page has drawn the text, which decides how much room it takes.
  setTimeout(() => {
    const isReported = notifications.peek().some((one) => orders?.includes(one.id)) // a fill may overtake the response
    const toast = !resultInView()
    if (!isReported && (isError || toast))
      notify(isError ? 'rejection' : 'other', () => text, { id: orders?.[0], isError, toast })
  })
}

/**
 * Say that an action is running, and return a function that shows its result. If another account is selected by then,
 * the result becomes a toast that names its own account.
 */
export function startAction(showSuccess = showResult): typeof showResult {
  const owner = accountId.peek()
  lastResult.value = { text: t('working'), isError: false }
  return (text, isError = false, orders) => {
    if (!owner || owner === accountId.peek()) return (isError ? showResult : showSuccess)(text, isError, orders)
    const isOwn = accounts.peek().some((one) => one.account_id === owner) // not after a logout
    if (text && isOwn) notify(isError ? 'rejection' : 'other', () => `${owner} · ${text}`, { isError })
  }
}

/** Run a button's action once, and show its result or error. */
export async function runAction(work: () => Promise<string | void>, showSuccess = showResult): Promise<void> {
  const show = startAction(showSuccess)
  try {
    show((await holdButton(work)) ?? t('done'))
  } catch (error) {
    show((error as Error).message, true)
  }
}

/** Run an action that trades at market. Its fills have their own toasts, so only an error adds one. */
export const runTrade = (work: () => Promise<string>): Promise<void> =>
  runAction(work, (text) => (lastResult.value = { text, isError: false }))
