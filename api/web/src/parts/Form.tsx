/** Generic command form, with validation, a result line and a typed confirmation for irreversible actions. */
import type { ComponentChildren } from 'preact'
import { useLayoutEffect, useRef, useState } from 'preact/hooks'
import { parseNumber } from '../core/tables'
import { t, type Word } from '../core/words'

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
  changed?: (value: string) => void // called when a select gets another value
  control?: ComponentChildren // replaces the label and the input, and must have an input with this name
}

export type Values = Record<string, string | number | boolean | undefined>

interface Props {
  fields: Field[]
  action: Word
  send: (values: Values) => Promise<string | void> // may return a message to show
  danger?: string // text that the user must type to confirm
  children?: ComponentChildren
  wide?: boolean
}

export function Form({ fields, action, send, danger, children, wide }: Props) {
  const [state, set] = useState({ busy: false, message: '', failed: false })
  const box = useRef<HTMLFormElement>(null)
  const onSubmit = async (event: SubmitEvent) => {
    event.preventDefault()
    const form = box.current!
    try {
      const values = read(fields, form)
      if (danger && (form.elements.namedItem('confirmation') as HTMLInputElement).value !== danger)
        throw new Error(`${t('typeName')} ${danger}`)
      set({ busy: true, message: '', failed: false })
      const message = await send(values)
      set({ busy: false, message: message ?? t('done'), failed: false })
      if (danger) (form.elements.namedItem('confirmation') as HTMLInputElement).value = ''
    } catch (error) {
      set({ busy: false, message: (error as Error).message, failed: true })
    }
  }
  const invalid = state.failed ? fields.find((field) => state.message.includes(field.name))?.name : undefined
  const focused = fields.find((field) => field.focus)?.name
  useLayoutEffect(() => {
    if (focused) (box.current!.elements.namedItem(focused) as HTMLElement).focus()
  }, [focused])
  return (
    <form ref={box} class={wide ? 'form wide' : 'form'} onSubmit={onSubmit} noValidate>
      {fields.map((field) => (
        <Entry key={field.name} field={field} invalid={field.name === invalid} />
      ))}
      {danger && (
        <label class="danger">
          {t('typeName')} <b>{danger}</b>
          <input name="confirmation" autocomplete="off" />
        </label>
      )}
      {children}
      <div class="ends">
        <button class={danger ? 'bad' : 'main'} disabled={state.busy}>
          {t(state.busy ? 'working' : action)}
        </button>
        <output role={state.failed ? 'alert' : 'status'} class={state.failed ? 'wrong' : ''}>
          {state.message}
        </output>
      </div>
    </form>
  )
}

function Entry({ field, invalid }: { field: Field; invalid: boolean }) {
  if (field.control) return <>{field.control}</>
  const { name, type = 'text', value } = field
  const common = { name, 'aria-invalid': invalid, autocomplete: field.complete ?? 'off' }
  const input =
    type === 'select' ? (
      <select {...common} onChange={(e) => field.changed?.(e.currentTarget.value)}>
        {field.options!.map(([one, text]) => (
          <option key={one} value={one} selected={one === value}>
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

/** Read and validate the fields. Throws an Error that names the invalid field. */
function read(fields: Field[], form: HTMLFormElement): Values {
  const values: Values = {}
  for (const { name, label, type, optional } of fields) {
    const input = form.elements.namedItem(name) as HTMLInputElement
    if (type === 'checkbox') {
      values[name] = input.checked
      continue
    }
    const text = type === 'password' ? input.value : input.value.trim()
    if (!text) {
      if (!optional) throw new Error(t('required', t(label)))
      continue
    }
    const value = type === 'number' ? parseNumber(text) : text
    if (value === undefined) throw new Error(t('notANumber', t(label), text))
    values[name] = value
  }
  return values
}
