/** The interface language, and the translation of texts into it. */
import { signal } from '@preact/signals'
import type { BatchWord } from './batchWords'
import type { ConsoleWord } from './consoleWords'
import type { CtpWord } from './ctpWords'
import { TEXTS } from './texts'

export type Translation = readonly [zh: string, en: string]

export type Word = keyof typeof TEXTS | BatchWord | ConsoleWord | CtpWord

/** Add the texts of pages that load later. */
export const addTexts = (more: Record<string, Translation>): void => {
  Object.assign(TEXTS, more)
}

export const language = signal<'zh' | 'en'>(
  (localStorage.getItem('language') as 'zh' | 'en' | null) ?? (navigator.language.startsWith('zh') ? 'zh' : 'en'),
)

let forced: 0 | 1 | undefined // overrides the language inside `inBothLanguages`

export const inLanguage = (text: Translation): string => text[forced ?? (language.value === 'zh' ? 0 : 1)]

/** Build a text in both languages, so that it can follow a later change of language. */
export function inBothLanguages(describe: () => string): Translation {
  const build = (index: 0 | 1) => {
    forced = index
    try {
      return describe()
    } finally {
      forced = undefined
    }
  }
  return [build(0), build(1)]
}

/** Translate a key, and replace {0}, {1}, … with the values; {0:row} gives "1 row" or "2 rows". An unknown key, such as a status from a later release, is shown as is. */
export function t(word: Word, ...values: (string | number)[]): string {
  const text = inLanguage((TEXTS as Record<string, Translation | undefined>)[word] ?? [word, word])
  return text.replace(/\{(\d)(?::([a-z ]+))?\}/g, (_, index: string, noun?: string) => {
    const value = String(values[Number(index)])
    return noun ? `${value} ${noun}${value === '1' ? '' : 's'}` : value
  })
}

/** Name an order's direction and offset, such as "Buy to open". */
export const orderSide = ({ direction, offset }: { direction: string; offset: string }): string =>
  t(`${direction}_${offset === 'CLOSEANY' ? 'CLOSE' : offset}` as Word)

/** Describe how many node failures the cluster can still tolerate. */
export function quorum(needed: number, reachable: number, inSync?: number | null): string {
  const spare = (inSync ?? reachable) - needed
  if (language.value === 'zh')
    return `${reachable} 个节点可达，多数派需 ${needed} 个：${spare >= 0 ? `可容忍 ${spare} 个节点故障` : '无法提交委托'}`
  return `${reachable} reachable, quorum ${needed}: ${spare >= 0 ? `tolerates ${spare} node ${spare === 1 ? 'failure' : 'failures'}` : 'orders cannot be committed'}`
}
