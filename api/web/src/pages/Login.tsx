/** Login, registration and password reset. On a demo, one button creates a user with a funded account. */
import { useState } from 'preact/hooks'
import type { About, Contest, LoginAnswer } from '../core/api'
import { callOnce } from '../core/idempotency'
import { useQuery } from '../core/queries'
import { go, route } from '../core/route'
import { call, sessionExpired, newId, ApiError, setToken } from '../core/session'
import { demoLogins, saveDemoLogin } from '../core/storage'
import { t } from '../core/words'
import { useAction } from '../parts/Action'
import { Form, type Values } from '../parts/Form'
import { Appearance } from '../parts/Shell'

const PRACTICE_MONEY = 1_000_000

async function logInAs(username: string, password: string, code = ''): Promise<void> {
  const answer = await call<LoginAnswer>('POST', '/api/auth/login', { username, password, ...(code && { code }) })
  // An entrant's password comes from a login slip, and an organiser may have followed a link into the console.
  const entered =
    answer.password_given &&
    (await call<{ contests: Contest[] }>('GET', '/api/contests', undefined, answer.token).then(
      ({ contests }) => contests.some((one) => one.account_id),
      () => false,
    ))
  setToken(answer.token)
  if (entered) go('contest')
  else if ((answer.password_given && route.value.path[0] !== 'admin') || answer.second_factor === 'missing') go('me')
  else if (['login', 'register'].includes(route.value.path[0] ?? '')) go('market')
}

async function register({ username, password }: Values): Promise<void> {
  await callOnce('/api/auth/register', { username, password })
  await logInAs(String(username), String(password))
}

/** Create a demo user with a funded account. The settings page shows the password. */
async function startDemo(): Promise<void> {
  const [username, password] = [`visitor-${newId().slice(0, 8)}`, newId()]
  await callOnce('/api/auth/register', { username, password })
  const { token, user_id } = await call<LoginAnswer>('POST', '/api/auth/login', { username, password })
  saveDemoLogin(user_id, { username, password })
  await call(
    'POST',
    '/api/account/open',
    { user_id, account_name: t('practice'), init_cash: PRACTICE_MONEY, request_id: newId() },
    token,
  )
  setToken(token)
  go('trade')
}

/** Password reset: request a link by email, then use its code to set a new password. */
function PasswordReset() {
  const code = route.value.query.get('code') ?? ''
  const ask = async (values: Values) => {
    await call('POST', '/api/auth/forgot', values)
    return t('mailSent')
  }
  const choose = async ({ new_password, repeated }: Values) => {
    if (new_password !== repeated) throw new Error(t('passwordMismatch'))
    await call('POST', '/api/auth/reset', { code, new_password })
    go('login')
  }
  return (
    <main class="login">
      <h1>qaexchange</h1>
      <h2>{t('forgotPassword')}</h2>
      {code ? (
        <Form
          key="reset"
          action="update"
          send={choose}
          fields={[
            { name: 'new_password', label: 'newPassword', type: 'password', complete: 'new-password' },
            { name: 'repeated', label: 'confirmPassword', type: 'password', complete: 'new-password' },
          ]}
        />
      ) : (
        <Form
          key="forgot"
          action="sendMail"
          send={ask}
          fields={[{ name: 'username', label: 'username', complete: 'username' }]}
        />
      )}
      <p>
        <a href="#/login">{t('login')}</a>
      </p>
      <Appearance />
    </main>
  )
}

export default function Login({ path, embedded }: { path: string[]; embedded?: boolean }) {
  const { data: about, error: aboutError } = useQuery<About>('/')
  const demo = useAction()
  const [needsCode, ask] = useState(false) // a two-factor code is required
  const closed = about?.open_registration === false
  const fresh = path[0] === 'register' && !closed
  const logIn = async ({ username, password, code }: Values) => {
    try {
      await logInAs(String(username), String(password), String(code ?? ''))
    } catch (error) {
      if (!(error instanceof ApiError) || error.body.name !== 'SECOND_FACTOR_NEEDED') throw error
      ask(true)
      return t('codeNeeded')
    }
  }
  const message = demo.error?.message ?? aboutError
  const known = demoLogins()
  if (path[0] === 'forgot' || path[0] === 'reset') return <PasswordReset />
  const [Frame, Title] = embedded ? (['div', 'h2'] as const) : (['main', 'h1'] as const) // embedded: beside the market that a visitor sees
  return (
    <Frame class="login">
      <Title>qaexchange</Title>
      <p class="dim">{t('tagline')}</p>
      {sessionExpired.value && <p role="alert">{t('sessionExpired')}</p>}
      {about?.demo && (known.length > 0 || !closed) && (
        <section class="visit">
          {known.map((one) => (
            <button
              key={one.username}
              type="button"
              class="main big"
              disabled={demo.busy}
              onClick={() => demo.run(() => logInAs(one.username, one.password))}
            >
              {t(demo.busy ? 'working' : 'continueAs')} {one.username}
            </button>
          ))}
          {!closed && (
            <>
              <button
                type="button"
                class={known.length ? 'quiet' : 'main big'}
                disabled={demo.busy}
                onClick={() => demo.run(startDemo)}
              >
                {t(demo.busy ? 'working' : 'tryIt')}
              </button>
              <p class="dim">{t('aboutDemo')}</p>
            </>
          )}
        </section>
      )}
      <output role={message ? 'alert' : 'status'} class="wrong">
        {message}
      </output>
      <Form
        key={fresh ? 'register' : 'login'}
        keep
        action={fresh ? 'register' : 'login'}
        send={fresh ? register : logIn}
        fields={[
          { name: 'username', label: 'username', complete: 'username' },
          {
            name: 'password',
            label: 'password',
            type: 'password',
            complete: fresh ? 'new-password' : 'current-password',
          },
          ...(needsCode && !fresh
            ? [{ name: 'code', label: 'code', complete: 'one-time-code', focus: true } as const]
            : []),
        ]}
      />
      <p>
        {!closed && (
          <>{fresh ? <a href="#/login">{t('backToLogin')}</a> : <a href="#/register">{t('goToRegister')}</a>} · </>
        )}
        {about?.mail && (
          <>
            <a href="#/forgot">{t('forgotPassword')}</a> ·{' '}
          </>
        )}{' '}
        <a href="#/cluster">{t('cluster')}</a> · <a href="#/words">{t('glossary')}</a> · <a href="/docs">API</a>
      </p>
      {!embedded && <Appearance />}
    </Frame>
  )
}
