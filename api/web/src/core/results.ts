/** The result of the user's last action. It appears under the ticket, or as a toast if that line is not in view. */
import { holdButton } from './buttons'
import { notifications, notify } from './notifications'
import { privateSignal } from './storage'
import { t } from './words'

export const lastResult = privateSignal<{ text: string; isError: boolean; orders?: string[] }>({
  text: '',
  isError: false,
})

function resultInView(): boolean {
  const box = document.getElementById('result')?.getBoundingClientRect()
  return box !== undefined && box.top >= 0 && box.top + 20 <= innerHeight
}

/** Show a result. `orders` are the ids of new orders, whose live status then replaces the text and its toast. */
export function showResult(text: string, isError = false, orders?: string[]): void {
  lastResult.value = { text, isError, orders }
  const isReported = notifications.peek().some((one) => orders?.includes(one.id)) // a fill may overtake the response
  if (text && !isReported && (isError || !resultInView()))
    notify(isError ? 'rejection' : 'other', () => text, { id: orders?.[0], isError, toast: !resultInView() })
}

export function showWorking(): void {
  lastResult.value = { text: t('working'), isError: false }
}

/** Run a button's action once, and show its result or error. */
export async function runAction(work: () => Promise<string | void>, show = showResult): Promise<void> {
  showWorking()
  try {
    show((await holdButton(work)) ?? t('done'))
  } catch (error) {
    showResult((error as Error).message, true)
  }
}

/** Run an action that trades at market. Its fills have their own toasts, so only an error adds one. */
export const runTrade = (work: () => Promise<string>): Promise<void> =>
  runAction(work, (text) => (lastResult.value = { text, isError: false }))
