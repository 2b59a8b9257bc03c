/** Return the values that differ from those that a form showed. Sending the rest would undo a colleague's changes. */
export function changedValues<T extends object>(values: T, shown: object): Partial<T> {
  const before = new Map(Object.entries(shown))
  const changed = Object.entries(values).filter(([name, value]) => String(value) !== String(before.get(name)))
  return Object.fromEntries(changed) as Partial<T>
}
