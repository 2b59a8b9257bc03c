/** The administration console, the contest pages and the CTP page, by route. They load only for users who need them. */
import type { ComponentType } from 'preact'
import '../core/consoleWords'
import Accounts from './admin/Accounts'
import Audit from './admin/Audit'
import Contests from './admin/Contests'
import Corrections from './admin/Corrections'
import Instruments from './admin/Instruments'
import Market from './admin/Market'
import Nodes from './admin/Nodes'
import Overview from './admin/Overview'
import Publish from './admin/Publish'
import Risk from './admin/Risk'
import Sessions from './admin/Sessions'
import Settlement from './admin/Settlement'
import { withSideBar } from './admin/SideBar'
import Simulation from './admin/Simulation'
import Users from './admin/Users'
import Contest from './contests/Contest'
import Ctp from './Ctp'
import '../parts/shared'
import styles from '../styles/console.css' with { type: 'text' }

// As text, the styles stay out of the style sheet that every trader loads.
const sheet = new CSSStyleSheet()
sheet.replaceSync(styles)
document.adoptedStyleSheets = [sheet]

export const PAGES: Readonly<Record<string, ComponentType<{ path: string[] }>>> = {
  contest: Contest,
  ...withSideBar({
    'admin/contests': Contests,
    'admin/overview': Overview,
    'admin/market': Market,
    'admin/instruments': Instruments,
    'admin/simulation': Simulation,
    'admin/sessions': Sessions,
    'admin/users': Users,
    'admin/accounts': Accounts,
    'admin/risk': Risk,
    'admin/settlement': Settlement,
    'admin/corrections': Corrections,
    'admin/announcements': Publish,
    'admin/audit': Audit,
    'admin/nodes': Nodes,
  }),
  ctp: Ctp,
}
