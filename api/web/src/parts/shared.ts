/**
 * Modules that several page bundles use. Each bundle imports this file, so that the bundler puts them all in one
 * chunk. Otherwise every combination of bundles would get its own chunk, and cost a request.
 */
import '../core/axis'
import '../core/bars'
import '../core/periods'
import '../core/remarks'
import '../core/watchlist'
import '../pages/Statements'
import './AccountTables'
import './ClusterGraphs'
import './columns'
import './Conditionals'
import './Layout'
import './Line'
import './MainMark'
import './Ticket'
