/** A document to print. */
import type { ComponentChildren } from 'preact'

/** Print `heading` at the top of every sheet that `children` fill. It is not shown on the screen. */
export function Paper({ heading, children }: { heading: ComponentChildren; children: ComponentChildren }) {
  return (
    <div class="paper">
      <div class="paper-heading">
        <p>{heading}</p>
      </div>
      <div class="paper-body">{children}</div>
    </div>
  )
}
