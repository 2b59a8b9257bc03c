/** No message names a busted trade to everybody, so the chart and the tape watch for its effects, and then reload. */
import { listen } from './socket'
import { tick } from './state'

/**
 * Call `fell` when the day's volume in an instrument's ticks falls, which takes a bust or a settlement. Return a function
 * that stops. The caller's page must subscribe to those ticks.
 *
 * Later trades can hide the fall, but their bar then has `corrected`. A bust that leaves no open bar shows only here.
 */
export function whenVolumeFalls(instrument: string, fell: () => void): () => void {
  let volume = tick(instrument).peek()?.volume ?? 0
  return listen((message) => {
    if (message.type !== 'tick' || message.instrument_id !== instrument) return
    const hasFallen = message.volume < volume
    volume = message.volume
    if (hasFallen) fell()
  })
}
