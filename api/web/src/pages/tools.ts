/** The pages at which few sessions start, by route. The first page does not wait for them. */
import type { ComponentType } from 'preact'
import '../parts/shared'
import '../parts/Shell' // as the other bundles do, or the bundler would split their chunk
import Announcements from './Announcements'
import Batch from './Batch'
import Costs from './Costs'
import Curve from './Curve'
import Glossary from './Glossary'
import Query from './Query'
import Rankings from './Rankings'

export const PAGES: Readonly<Record<string, ComponentType<{ path: string[] }>>> = {
  announcements: Announcements,
  batch: Batch,
  costs: Costs,
  curve: Curve,
  query: Query,
  rankings: Rankings,
  words: Glossary,
}
