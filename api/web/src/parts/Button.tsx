/** The plain button of toolbars and table rows. */
import { t, type Word } from '../core/words'

interface Props {
  label: Word
  onClick: () => unknown
  disabled?: boolean
  title?: string
}

export function Button({ label, ...attributes }: Props) {
  return (
    <button type="button" class="quiet" {...attributes}>
      {t(label)}
    </button>
  )
}
