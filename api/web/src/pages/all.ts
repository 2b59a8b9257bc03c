/** All pages except the terminal, the tools and the console, by route. They are small, so they share one bundle and one request. */
import type { ComponentType } from 'preact'
import Account from './Account'
import Cluster from './Cluster'
import Conditional from './Conditional'
import Login from './Login'
import Market from './Market'
import Settings from './Settings'
import Orders from './Orders'
import Positions from './Positions'
import Statements from './Statements'
import Trades from './Trades'
import '../parts/shared'

export const PAGES: Readonly<Record<string, ComponentType<{ path: string[] }>>> = {
  login: Login,
  market: Market,
  orders: Orders,
  trades: Trades,
  positions: Positions,
  account: Account,
  conditional: Conditional,
  statements: Statements,
  me: Settings,
  cluster: Cluster,
}
