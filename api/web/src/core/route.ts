/** Hash-based routing: the page, its arguments and its filters. */
import { signal } from '@preact/signals'
import { user } from './session'

export interface Route {
  path: string[]
  query: URLSearchParams
}

function decode(part: string): string {
  try {
    return decodeURIComponent(part)
  } catch {
    return part // a typed address with a lone %
  }
}

/** Mark the browser's history entry as the user's. If it is another user's, as after Back, drop its filters. */
function claimEntry(): void {
  const owner = history.state as string | null
  if (user.peek() && owner !== user.peek())
    history.replaceState(user.peek(), '', owner ? location.hash.split('?')[0] : undefined)
}

function read(): Route {
  claimEntry()
  const [path = '', query = ''] = location.hash.replace(/^#\/?/, '').split('?')
  return { path: path.split('/').filter(Boolean).map(decode), query: new URLSearchParams(query) }
}

export const route = signal(read())
addEventListener('hashchange', () => {
  route.value = read()
})
user.subscribe(() => (route.value = read()))

export const href = (...path: string[]): string => `#/${path.map(encodeURIComponent).join('/')}`
export const go = (...path: string[]): void => {
  location.hash = href(...path)
}

/** Replace the current address, without an entry for the Back button. */
export function redirect(...path: string[]): void {
  history.replaceState(user.peek(), '', href(...path))
  route.value = read()
}

export const clearFilters = (): void => redirect(...route.peek().path)

/** Store a filter in the URL, so that it can be shared and survives a reload. */
export function filter(name: string, value: string): void {
  const query = new URLSearchParams(route.value.query)
  if (value) query.set(name, value)
  else query.delete(name)
  const text = query.toString()
  history.replaceState(user.peek(), '', `${href(...route.value.path)}${text ? `?${text}` : ''}`)
  route.value = read()
}
