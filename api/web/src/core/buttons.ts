/**
 * A second click or Enter does not repeat a command.
 *
 * `Form`, `useAction` and `runAction` already hold their button, so a page rarely calls `holdButton` itself.
 */
const HOLD_MS = 700 // after the response; longer than a slow double click
const NEVER_TWICE = '.buy, .sell, .once, .remove, td button, .ends button' // these ignore the second click of a double click

const releases = new Set<() => void>() // of the held buttons whose work has ended
let pressed: Element | null = null // the button whose click is being handled

/** Cover a button's place, where another button may appear before the user's second click. */
function cover(button: Element): HTMLElement {
  const { left, top, width, height } = button.getBoundingClientRect()
  const shield = document.createElement('div')
  shield.className = 'shield'
  Object.assign(shield.style, { left: `${left}px`, top: `${top}px`, width: `${width}px`, height: `${height}px` })
  shield.onmousedown = (event) => event.preventDefault() // keeps the focus
  return document.body.appendChild(shield)
}

/** Do the work of the button that was just pressed. That button and its place take no click until shortly afterwards. */
export async function holdButton<T>(work: () => Promise<T>): Promise<T> {
  const button = pressed
  if (!button) return work()
  const shield = cover(button)
  button.ariaDisabled = 'true' // unlike `disabled`, this keeps the focus
  try {
    return await work()
  } finally {
    const release = () => {
      if (releases.delete(release)) button.ariaDisabled = null
      shield.remove()
    }
    releases.add(release)
    setTimeout(release, HOLD_MS)
  }
}

/** Ignore a click on a held button, a double click on a command, and an Enter key that is kept down. Call it once. */
export function ignoreRepeatedCommands(): void {
  const drop = (event: Event) => {
    event.preventDefault()
    event.stopPropagation()
  }
  const click = (event: MouseEvent) => {
    const target = event.target as Element
    const button = target.closest('button')
    if (button?.ariaDisabled || (event.detail > 1 && target.closest(NEVER_TWICE))) return drop(event)
    pressed = button
    setTimeout(() => (pressed = null))
  }
  const keydown = (event: KeyboardEvent) => {
    if (event.repeat && event.key === 'Enter' && !(event.target instanceof HTMLTextAreaElement)) drop(event)
  }
  addEventListener('click', click, true)
  addEventListener('keydown', keydown, true)
  addEventListener('input', () => releases.forEach((release) => release()), true) // an edit starts a new command
}
