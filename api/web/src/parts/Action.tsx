/** The state of an action that reports its result beside its button. */
import { useEffect, useRef, useState } from 'preact/hooks'
import { holdButton } from '../core/buttons'
import { Declined } from '../core/questions'
import { notify } from '../core/notifications'
import { user } from '../core/session'
import { t } from '../core/words'

interface State {
  busy: boolean
  message: string
  error?: Error
}

export interface Action extends State {
  /** Do the work. It may return a message to show instead of "Done". */
  run: (work: () => Promise<string | void>) => Promise<void>
  clear: () => void
}

const IDLE: State = { busy: false, message: '' }

export function useAction(): Action {
  const [state, setState] = useState(IDLE)
  const isGone = useRef(false)
  useEffect(() => () => void (isGone.current = true), [])
  const run: Action['run'] = async (work) => {
    const sender = user.peek()
    setState({ busy: true, message: '' })
    try {
      setState({ busy: false, message: (await holdButton(work)) ?? t('done') })
    } catch (error) {
      const { message } = error as Error
      const failure = error instanceof Declined ? undefined : (error as Error)
      setState({ busy: false, message, error: failure })
      if (failure && isGone.current && sender && sender === user.peek())
        notify('other', () => t('leftFormFailed', message), { isError: true })
    }
  }
  return { ...state, run, clear: () => setState(IDLE) }
}

export function ActionOutput({ message, error }: Pick<State, 'message' | 'error'>) {
  const output = useRef<HTMLOutputElement>(null)
  useEffect(() => {
    if (message) output.current!.scrollIntoView({ block: 'nearest' }) // it may lie behind a phone's tab bar
  }, [message])
  return (
    <output ref={output} role={error ? 'alert' : 'status'} class={error ? 'wrong' : ''}>
      {message}
    </output>
  )
}
