/** The little of a browser that the pages' logic needs, and an exchange that answers as a test tells it to. Import it first. */
function storage() {
  const kept = new Map<string, string>()
  return {
    getItem: (key: string) => kept.get(key) ?? null,
    setItem: kept.set.bind(kept),
    removeItem: kept.delete.bind(kept),
    clear: kept.clear.bind(kept),
  }
}

export const TOKEN = `header.${btoa('{"sub":"U1"}')}.signature`

/** The requests that changed something, as "METHOD path" and body. */
export const writes: [string, any][] = []
export const exchange = { answer: (_request: string, _body: any, _query: URLSearchParams): unknown => ({}) }

/** An answer with which the trading rules reject a request. */
export class Rejection {
  code = 4000
  outcome = 'rejected'
  retry = 'no'
  details = {}
  constructor(
    readonly name: string,
    readonly message: string,
  ) {}
}

export class Socket {
  static newest: Socket
  onmessage = (_message: { data: string }) => {}
  constructor() {
    Socket.newest = this
  }
  close() {}
}

for (const [name, value] of Object.entries({
  localStorage: storage(),
  sessionStorage: storage(),
  location: { href: 'http://127.0.0.1/', hash: '' },
  navigator: { language: 'en' },
  history: { state: null, replaceState: () => {} },
  document: { querySelector: () => null, getElementById: () => null, documentElement: { dataset: {} } },
  matchMedia: () => ({ matches: false }),
  addEventListener: () => {},
  WebSocket: Socket,
  fetch: async (url: string, { method, body }: { method: string; body?: string }) => {
    const [request, sent] = [`${method} ${new URL(url).pathname}`, body && JSON.parse(body)]
    const query = new URL(url).searchParams
    if (method !== 'GET' && !query.has('dry_run')) writes.push([request, sent])
    const json = async () => {
      const data = exchange.answer(request, sent, query)
      return data instanceof Rejection ? { success: false, error: data } : { success: true, data }
    }
    return { headers: new Headers(), json }
  },
}))
  Object.defineProperty(globalThis, name, { value, writable: true })
