/** Wraps what belongs to the selected account. Its forms, filters and results start anew with another account. */
import { Fragment, type ComponentChildren } from 'preact'
import { useLayoutEffect, useRef } from 'preact/hooks'
import { clearFilters } from '../core/route'
import { accountId } from '../core/state'

export function OfAccount({ children }: { children: ComponentChildren }) {
  const id = accountId.value
  const shown = useRef(id)
  useLayoutEffect(() => {
    if (shown.current && shown.current !== id) clearFilters()
    shown.current = id
  }, [id])
  return <Fragment key={id}>{children}</Fragment>
}
