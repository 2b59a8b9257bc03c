// Helpers that press every form and button of a page. Writes never reach the exchange: they are recorded and answered here.
const READS = /dry_run|\/(read-table|read-roster|data\/query|settlement\/preview|cluster\/backup)(\?|$)/
const PREVIEW = { changes: [{ name: 'name', old: 1, new: 2 }], accounts: [], accounts_total: 0 }
const TEXTS = { instrument_id: 'SHFE.cu2701', days: '2037-04-06', request_id: '', instruments: '' }
const [realFetch, realNow] = [fetch, Date.now]
const pause = (ms) => new Promise((done) => setTimeout(done, ms))
let writes = []
let questions = 0
let isLosing = false
let skew = 0
let reading = 0
window.recordsWrites = true // false sends them to the exchange

Date.now = () => realNow() + skew
window.confirm = () => Boolean(++questions)
window.prompt = () => 'a reason'
window.fetch = async (url, options = {}) => {
  const { method = 'GET', body = '{}' } = options
  if (!window.recordsWrites || method === 'GET' || READS.test(url) || JSON.parse(body).dry_run) {
    reading++
    return realFetch(url, options).finally(() => reading--)
  }
  if (url.endsWith('/preview')) return Response.json({ success: true, data: PREVIEW })
  writes.push({ path: `${method} ${new URL(url).pathname}`, ...JSON.parse(body) })
  if (isLosing) {
    skew += 11_000 // the page stops retrying
    throw new TypeError('the response is lost')
  }
  const data = { token: sessionStorage.token, changed: [], calendars: ['SHFE'], balance: null, key_id: 'K', status: 'PENDING', count: 0 }
  return Response.json({ success: true, data })
}

function fill(form) {
  for (const input of form.querySelectorAll('input, textarea')) {
    const isNumber = input.inputMode === 'decimal'
    if (input.name === 'confirmation') input.value = input.parentElement.querySelector('b').textContent
    else if (input.type === 'checkbox') input.checked = true
    else if (/^(trigger|limit)_price$/.test(input.name)) input.value = '60000'
    else if (isNumber) input.value = String(Number(input.value.replaceAll(',', '')) + 1)
    else if (!input.type.startsWith('date')) input.value = TEXTS[input.name] ?? (input.value || 'text')
    input.dispatchEvent(new Event('input', { bubbles: true }))
  }
}

/** Wait until nothing is working, and confirm a change's preview on the way. */
async function settle() {
  do {
    await pause(20)
    document.querySelector('dialog[open] .ends button:last-child')?.click()
  } while (document.body.textContent.includes('Working…'))
  skew = 0
}

/** Click a button. Return a function that clicks whatever is in its place by then. */
function click(button) {
  button.scrollIntoView({ block: 'center' })
  const { x, y, width, height } = button.getBoundingClientRect()
  button.click()
  return () => document.elementFromPoint(x + width / 2, y + height / 2)?.click()
}

/** Submit a form and lose the response, submit it again, and then try to repeat the success. */
window.submitForm = async (form) => {
  form.closest('details')?.setAttribute('open', '')
  const button = form.querySelector('.ends button')
  const name = button.textContent
  const keys = () => [...new Set(writes.map((one) => one.request_id ?? one.client_order_id ?? null))]
  writes = []
  fill(form)
  await pause(0)
  isLosing = true
  form.requestSubmit()
  await settle()
  const lost = { keys: keys(), path: writes[0]?.path, message: form.querySelector('output').textContent }
  isLosing = false
  writes = []
  questions = 0
  const clickAgain = click(button)
  await settle()
  const sent = { keys: keys(), count: writes.length, questions, message: form.querySelector('output').textContent }
  writes = []
  clickAgain()
  if (form.isConnected) form.requestSubmit()
  await settle()
  return { name, lost, sent, repeats: writes.length }
}

/** Click a button, and after its answer both the button and its place. */
window.pressButton = async (button) => {
  const name = button.textContent
  if (!button.isConnected) return { name, count: 0, repeats: 0 }
  writes = []
  const clickAgain = click(button)
  await settle()
  const count = writes.length
  if (count) {
    clickAgain()
    button.click()
    await settle()
  }
  return { name, count, repeats: writes.length - count }
}

/** Return whether the page still waits for its code or for the user's data, and so has not begun its own reads. */
const isConnecting = () => /^(connecting|连接中)$/.test(document.querySelector('main > .empty')?.textContent)

/** Wait until the page is shown, and has read nothing for some frames. */
window.finishReading = async (frames = 8) => {
  for (let quiet = 0; quiet < frames; quiet = reading || isConnecting() ? 0 : quiet + 1)
    await new Promise(requestAnimationFrame)
}

/** Open a page anew, and wait until it has read all that it shows. */
window.showPage = async (path) => {
  location.hash = '#/words'
  await finishReading(2)
  location.hash = `#/${path}`
  await finishReading()
}
