/** The console's frame: a side bar beside the page. A narrow window has the header's menu instead. */
import type { ComponentType } from 'preact'
import { route } from '../../core/route'
import { t } from '../../core/words'
import { consoleGroups } from '../../parts/consolePages'
import { Page } from '../../parts/Layout'

const ICONS: Record<string, string> = {
  overview: 'M3 3h6v8H3zM12 3h5v4h-5zM12 10h5v7h-5zM3 14h6v3H3z',
  risk: 'M10 3l8 14H2zM10 8v4M10 14.5v.01',
  settlement: 'M3 4h14v13H3zM7 2v4M13 2v4M7 11l2 2 4-4',
  corrections: 'M7 4L3 8l4 4M3 8h9a4.5 4.5 0 0 1 0 9H9',
  contests: 'M6 3h8v5a4 4 0 0 1-8 0zM6 5H3l3 5M14 5h3l-3 5M10 12v5M6 17h8',
  users: 'M10 3a3 3 0 1 0 0 6 3 3 0 0 0 0-6M4 17c0-7 12-7 12 0',
  accounts: 'M2 5h16v11H2zM2 9h16M5 13h3',
  publish: 'M3 8v4h3l8 4V4L6 8zM17 8v4M6 12l1 5',
  wholeMarket: 'M3 7h14l-4-4M17 13H3l4 4',
  instruments: 'M10 2l7 4v8l-7 4-7-4V6zM3 6l7 4 7-4M10 10v8',
  sessions: 'M10 3a7 7 0 1 0 0 14 7 7 0 0 0 0-14M10 6v4l3 2',
  simulation: 'M2 11h3l3-7 4 12 3-7h3',
  audit: 'M4 2h12v16H4zM7 7h6M7 10h6M7 13h4',
  nodes: 'M3 3h14v5H3zM3 12h14v5H3z',
}

function SideBar() {
  const here = route.value.path.slice(0, 2).join('/')
  return (
    <aside class="side-bar" aria-label={t('administration')}>
      {consoleGroups().map((group) => (
        <div key={group.name} role="group" aria-label={t(group.name)}>
          <p>{t(group.name)}</p>
          {group.pages.map(([path, name]) => (
            <a key={path} href={`#/${path}`} aria-current={path === here ? 'page' : undefined}>
              <svg viewBox="0 0 20 20" aria-hidden="true">
                <path d={ICONS[name]} />
              </svg>
              {t(name)}
            </a>
          ))}
        </div>
      ))}
    </aside>
  )
}

const NotAllowed = () => (
  <Page title="administration">
    <p role="alert">{t('pageNotAllowed')}</p>
  </Page>
)

type PageComponent = ComponentType<{ path: string[] }>

/** Return one component for all of the console's routes, so that the side bar keeps the focus between them. */
export function withSideBar(pages: Record<string, PageComponent>): Record<string, PageComponent> {
  const Console: PageComponent = ({ path }) => {
    const here = route.value.path.slice(0, 2).join('/')
    const isAllowed = consoleGroups().some((group) => group.pages.some(([address]) => address === here))
    const Current = isAllowed ? pages[here] : NotAllowed
    return (
      <div class="console">
        <SideBar />
        {Current && <Current path={path} />}
      </div>
    )
  }
  return Object.fromEntries(Object.keys(pages).map((address) => [address, Console]))
}
