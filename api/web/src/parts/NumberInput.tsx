/** A field for a price or a number of lots. A browser's own number field drops the 。 or , of 516。4, and reads 5164. */
import type { InputHTMLAttributes } from 'preact'
import { normalize, parseNumber } from '../core/tables'

/** Return a field's number: undefined if it is empty, and NaN if it is invalid. A last separator is still being typed. */
function readNumber(input: HTMLInputElement): number | undefined {
  const text = normalize(input.value)
  return text ? (parseNumber(text.replace(/[.,]$/, '')) ?? NaN) : undefined
}

interface Props extends Pick<InputHTMLAttributes, 'id' | 'placeholder' | 'disabled' | 'aria-label'> {
  value: number | undefined
  set: (value: number | undefined) => void
  arrows?: boolean // ↑ and ↓ add and subtract one
}

/** The field keeps its text while the user types, such as "3500." or "0.0". */
export function NumberInput({ value, set, arrows = true, ...rest }: Props) {
  const show = (input: HTMLInputElement | null) => {
    if (input && !Number.isNaN(value) && readNumber(input) !== value) input.value = String(value ?? '')
  }
  return (
    <input
      ref={show}
      type="text"
      role="spinbutton"
      inputMode="decimal"
      autocomplete="off"
      onInput={(e) => set(readNumber(e.currentTarget))}
      onKeyDown={(e) => {
        const step = arrows && { ArrowUp: 1, ArrowDown: -1 }[e.key]
        if (!step) return
        e.preventDefault()
        set(Math.max(0, (value || 0) + step))
      }}
      {...rest}
    />
  )
}
