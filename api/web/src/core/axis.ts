/** The labels of a chart: its prices, and the marks of fills. */

const LABEL_PX = 32 // least distance between two labels
const EDGE_PX = 8 // a label nearer to the pane's edge would be cut
const MARK_PX = { width: 26, height: 13 }

interface Mark {
  x: number
  y: number
  buys: boolean
  lots: number
}

/** Add up the fills of one side whose marks would overprint each other. */
export function mergeMarks(fills: Mark[]): Mark[] {
  const marks: Mark[] = []
  for (const fill of fills) {
    const near = marks.find(
      ({ x, y, buys }) =>
        buys === fill.buys && Math.abs(x - fill.x) < MARK_PX.width && Math.abs(y - fill.y) < MARK_PX.height,
    )
    if (near) near.lots += fill.lots
    else marks.push({ ...fill })
  }
  return marks
}

/** Return round prices between `from` and `to`, all of them whole ticks, with their distance from the pane's top. */
export function priceLabels(from: number, to: number, height: number, tick: number): { price: number; y: number }[] {
  if (!(to > from && height > 0)) return []
  const least = Math.max(1, ((to - from) * LABEL_PX) / height / tick) // in ticks
  const power = 10 ** Math.floor(Math.log10(least))
  const step = tick * power * [1, 2, 5, 10].find((factor) => factor * power >= least)!
  const first = Math.ceil(from / step)
  return Array.from({ length: Math.floor(to / step) - first + 1 }, (_, place) => (first + place) * step)
    .map((price) => ({ price, y: ((to - price) / (to - from)) * height }))
    .filter(({ y }) => y > EDGE_PX && y < height - EDGE_PX)
}
