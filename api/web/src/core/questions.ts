/** Questions that a user must agree to before a command is sent. */
import { t } from './words'

/** The user has declined a confirmation. A form then keeps its values. */
export class Declined extends Error {
  constructor(message = t('declined')) {
    super(message)
  }
}

/** Ask a question. Throws Declined unless the user agrees. */
export function confirmOrStop(question: string): void {
  if (!confirm(question)) throw new Declined()
}
