/** A form for a route that replaces a whole record. It keeps what a colleague has changed meanwhile. */
import { useRef, useState } from 'preact/hooks'
import { t } from '../../core/words'
import { Form, type Field, type Values } from '../../parts/Form'
import { changedValues } from './changedValues'

export interface Edit<T> {
  changes: Values // only the edited fields; an emptied one is ''
  shown: T // the record that the user edited
  current: T // the record as the exchange has it now
  proof: Values // the user's own password, if the exchange has asked for it
}

interface Props<T> {
  record: T
  fields: (record: T) => Field[]
  read: () => Promise<T>
  save: (edit: Edit<T>) => Promise<string | void> // must also reload `record`
  wide?: boolean
}

/** Thrown by `save` if a colleague has changed an edited field. The form then shows the current record. */
export class ChangedMeanwhile extends Error {}

export const valuesOf = (fields: Field[]): Values =>
  Object.fromEntries(fields.map(({ name, value }) => [name, value ?? '']))

/** The form follows `record` until the user starts to edit, and again once the form is submitted. */
export function RecordForm<T>({ record, fields, read, save, wide = false }: Props<T>) {
  const [edited, setEdited] = useState<T>()
  const box = useRef<HTMLDivElement>(null)
  const shown = edited ?? record
  const shownFields = fields(shown)
  const send = async (values: Values, proof: Values) => {
    const before = valuesOf(shownFields)
    const after = Object.fromEntries(shownFields.map(({ name }) => [name, values[name] ?? '']))
    const changes = changedValues(after, before)
    const hasChanges = Object.keys(changes).length > 0
    const message = hasChanges ? await save({ changes, shown, current: await read(), proof }) : t('nothingChanged')
    setEdited(undefined)
    return message
  }
  const discardOutdatedEdit = (error: unknown) => {
    if (error instanceof ChangedMeanwhile) {
      setEdited(undefined)
      box.current?.querySelector('form')?.reset()
    }
    throw error
  }
  return (
    <div ref={box} onInput={() => setEdited(shown)}>
      <Form
        action="update"
        wide={wide}
        fields={shownFields}
        send={(values, proof) => send(values, proof).catch(discardOutdatedEdit)}
      />
    </div>
  )
}
