/** Layout components of all pages except the terminal. */
import type { ComponentChildren } from 'preact'
import { useEffect } from 'preact/hooks'
import { money, signed, trend } from '../core/format'
import { t, type Word } from '../core/words'
import { lastResult } from '../core/results'

export function Page({
  title,
  heading,
  about,
  tools,
  children,
}: {
  title: Word
  heading?: string // shown instead of the title
  about?: string | undefined
  tools?: ComponentChildren
  children: ComponentChildren
}) {
  useEffect(() => {
    document.title = `${t(title)} · qaexchange`
  })
  return (
    <div class="page">
      <div class="head">
        <h1>
          {heading ?? t(title)}
          {about && <small> {about}</small>}
        </h1>
        {tools}
      </div>
      <ActionResult />
      {children}
    </div>
  )
}

/** Result or error of the last `runAction` on this page. */
function ActionResult() {
  const text = lastResult.value.text
  return text ? (
    <p id="result" role={lastResult.value.isError ? 'alert' : 'status'}>
      {text}
    </p>
  ) : null
}

export function Panel({
  title,
  tools,
  children,
  wide,
}: {
  title?: Word
  tools?: ComponentChildren
  children: ComponentChildren
  wide?: boolean
}) {
  return (
    <section class={wide ? 'panel wide' : 'panel'}>
      {title && (
        <h2>
          {t(title)}
          {tools && <span class="tools">{tools}</span>}
        </h2>
      )}
      {children}
    </section>
  )
}

export type Pair = readonly [name: Word, value: ComponentChildren, tone?: string]

/** Return the pair of a gain or loss, with its sign and colour. */
export const profitPair = (name: Word, value: number | null, format = money): Pair => [
  name,
  signed(format(value), value ?? 0),
  trend(value),
]

/** Label and value pairs in a responsive grid. */
export function Pairs({ of }: { of: readonly Pair[] }) {
  return (
    <dl class="pairs">
      {of.map(([name, value, tone]) => (
        <div key={name}>
          <dt>{t(name)}</dt>
          <dd class={tone}>{value ?? '–'}</dd>
        </div>
      ))}
    </dl>
  )
}

export function Loading({ error }: { error: string }) {
  return error ? <p role="alert">{error}</p> : <p class="empty">…</p>
}

export function LoadingPage({ title, error }: { title: Word; error: string }) {
  return (
    <Page title={title}>
      <Loading error={error} />
    </Page>
  )
}

/** Segmented control that selects one of a few values. */
export function Choice<T extends string>({
  label,
  of,
  at,
  pick,
}: {
  label: Word
  of: readonly (readonly [value: T, name: string])[]
  at: T
  pick: (value: T) => void
}) {
  return (
    <div class="choice" role="group" aria-label={t(label)}>
      {of.map(([value, name]) => (
        <button key={value} type="button" aria-pressed={value === at} onClick={() => pick(value)}>
          {name}
        </button>
      ))}
    </div>
  )
}
