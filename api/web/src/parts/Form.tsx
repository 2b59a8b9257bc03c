/** Generic command form, with validation, a result line and a typed confirmation for irreversible actions. */
import type { ComponentChildren } from 'preact'
import { useEffect, useLayoutEffect, useRef, useState } from 'preact/hooks'
import { confirmAfterUnknown } from '../core/idempotency'
import { ApiError, UnknownOutcome } from '../core/session'
import { me } from '../core/state'
import { parseNumber } from '../core/tables'
import { t, type Word } from '../core/words'
import { ActionOutput, useAction } from './Action'

const LOCK_MS = 3_000 // after a success, unless the user edits the form

export interface Field {
  name: string
  label: Word
  type?: 'text' | 'number' | 'password' | 'email' | 'date' | 'datetime-local' | 'textarea' | 'select' | 'checkbox'
  options?: readonly (readonly [value: string, text: string])[]
  value?: string | number | boolean | null
  optional?: boolean
  unit?: string // shown after the label
  hint?: string
  complete?: string // HTML autocomplete token
  focus?: boolean // focus the field when it appears
  check?: (value: number, label: string) => void // throws an Error if a number is not allowed
  changed?: (value: string) => void // called when a select gets another value
  control?: ComponentChildren // replaces the label and the input, and must have an input with this name
}

export type Values = Record<string, string | number | boolean | undefined>

interface Props {
  fields: Field[]
  action: Word
  send: (values: Values, proof: Values) => Promise<string | void> // may return a message to show
  danger?: string // text that the user must type to confirm
  keep?: boolean // the form only previews or logs in, so it keeps its values
  disabled?: boolean // the action does not apply now
  children?: ComponentChildren
  wide?: boolean
}

/** The fields with which users prove themselves, if their login is too old for a request. */
const proofFields = (): Field[] => [
  { name: 'own_password', label: 'ownPassword', type: 'password', complete: 'current-password' },
  ...(me.value?.second_factor === 'set' ? [{ name: 'code', label: 'code', complete: 'one-time-code' } as const] : []),
]

const needsProof = (failure: unknown) => failure instanceof ApiError && failure.body.details.needs === 'password'

/**
 * After a success, the form returns to its fields' `value`, and locks itself for a moment.
 *
 * If the exchange asks for the user's own password, the form adds fields for it, and passes them to `send` as `proof`.
 */
export function Form({ fields, action, send, danger, keep, disabled, children, wide }: Props) {
  const { busy, message, error, run } = useAction()
  const [locked, setLocked] = useState(false)
  const [asksProof, setAsksProof] = useState(false)
  const hasPassword = fields.some((field) => field.complete === 'current-password')
  const proof = asksProof && !hasPassword ? proofFields() : []
  const box = useRef<HTMLFormElement>(null)
  const unanswered_ms = useRef(0) // the time of an unanswered attempt that had no idempotency key
  const submit = async () => {
    const form = box.current!
    const values = read(fields, form)
    if (danger && (form.elements.namedItem('confirmation') as HTMLInputElement).value !== danger)
      throw new Error(`${t('typeName')} ${danger}`)
    if (unanswered_ms.current) confirmAfterUnknown(unanswered_ms.current)
    unanswered_ms.current = 0
    const result = await send(values, read(proof, form)).catch((failure: unknown) => {
      if (needsProof(failure)) setAsksProof(true)
      if (failure instanceof UnknownOutcome && !failure.hasKey) unanswered_ms.current = Date.now()
      throw failure
    })
    if (!keep) form.reset()
    setAsksProof(false)
    setLocked(!keep)
    return result
  }
  const onSubmit = (event: SubmitEvent) => {
    event.preventDefault()
    if (!disabled && !busy && !locked) void run(submit)
  }
  useEffect(() => {
    const timer = locked ? setTimeout(setLocked, LOCK_MS, false) : undefined
    return () => clearTimeout(timer)
  }, [locked])
  const invalid = fields.find(({ name }) => name === (error as ApiError | InvalidField | undefined)?.field)
  const focused = fields.find((field) => field.focus)?.name
  useLayoutEffect(() => {
    if (focused) (box.current!.elements.namedItem(focused) as HTMLElement).focus()
  }, [focused])
  return (
    <form ref={box} class={wide ? 'form wide' : 'form'} onSubmit={onSubmit} onInput={() => setLocked(false)} noValidate>
      {[...fields, ...proof].map((field) => (
        <Entry key={field.name} field={field} invalid={field === invalid} />
      ))}
      {danger && (
        <label class="danger">
          {t('typeName')} <b>{danger}</b>
          <input name="confirmation" autocomplete="off" />
        </label>
      )}
      {children}
      <div class="ends">
        <button class={danger ? 'bad' : 'main'} disabled={disabled || busy || locked}>
          {t(busy ? 'working' : action)}
        </button>
        <ActionOutput
          message={
            invalid && error instanceof ApiError
              ? error.about(t(invalid.label))
              : error
                ? withLabels(message, fields)
                : message
          }
          error={error}
        />
      </div>
    </form>
  )
}

/** Replace the API's names of a form's fields with their labels. Quoted text is the user's own, and stays. */
function withLabels(message: string, fields: Field[]): string {
  return message.replace(/(?<![\w'"“])[a-z]+(_[a-z]+)+\b|^[a-z]+(?= must | 须|: )/g, (name) => {
    const field = fields.find((one) => one.name === name)
    return field ? t(field.label) : name
  })
}

function Entry({ field, invalid }: { field: Field; invalid: boolean }) {
  if (field.control) return <>{field.control}</>
  const { name, type = 'text', value } = field
  const common = { name, 'aria-invalid': invalid, autocomplete: field.complete ?? 'off' }
  const input =
    type === 'select' ? (
      <select {...common} onChange={(e) => field.changed?.(e.currentTarget.value)}>
        {field.options!.map(([one, text]) => (
          <option key={one} value={one} {...{ defaultSelected: one === value }}>
            {text}
          </option>
        ))}
      </select>
    ) : type === 'textarea' ? (
      <textarea {...common} rows={4}>
        {value as string}
      </textarea>
    ) : type === 'checkbox' ? (
      <input {...common} type="checkbox" defaultChecked={Boolean(value)} />
    ) : (
      <input
        {...common}
        type={(type === 'number' ? 'text' : type) as 'text'}
        inputMode={type === 'number' ? 'decimal' : undefined}
        defaultValue={value === null || value === undefined ? '' : String(value)}
      />
    )
  if (type === 'checkbox')
    return (
      <label class="check">
        {input}
        {t(field.label)}
      </label>
    )
  return (
    <label>
      <span>
        {t(field.label)}
        {field.unit && ` (${field.unit})`}
        {field.optional && value === undefined && <small> {t('optional')}</small>}
      </span>
      {input}
      {field.hint && <small>{field.hint}</small>}
    </label>
  )
}

class InvalidField extends Error {
  constructor(
    readonly field: string,
    message: string,
  ) {
    super(message)
  }
}

/** Read and validate the fields. Throws InvalidField. */
function read(fields: Field[], form: HTMLFormElement): Values {
  const values: Values = {}
  for (const { name, label, type, optional, check } of fields) {
    const input = form.elements.namedItem(name) as HTMLInputElement
    if (type === 'checkbox') {
      values[name] = input.checked
      continue
    }
    const text = type === 'password' ? input.value : input.value.trim()
    if (!text) {
      if (!optional) throw new InvalidField(name, t('required', t(label)))
      continue
    }
    const value = type === 'number' ? parseNumber(text) : text
    if (value === undefined) throw new InvalidField(name, t('notANumber', t(label), text))
    check?.(Number(value), t(label))
    values[name] = value
  }
  return values
}
