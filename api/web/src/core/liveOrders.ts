/**
 * Reads all numbered pages of a user's live orders, although orders start and end meanwhile.
 *
 * Both shift the pages, and a plain loop would skip an order. But new orders come first in the list, so the orders that
 * have not been read always lie among its last places. The reader therefore counts its progress from the end.
 */
import type { Order } from './api'
import { call } from './session'

const PAGE_SIZE = 200
const OVERLAP = 20 // so many orders may end between two requests without wasting the second

/** Return the size of the page that contains the place `start` and reaches furthest. */
function bestPageSize(start: number): number {
  const reach = (size: number) => size - (start % size)
  const sizes = Array.from({ length: PAGE_SIZE }, (_, index) => PAGE_SIZE - index)
  return sizes.reduce((best, size) => (reach(size) > reach(best) ? size : best))
}

/** Return every order that stays live throughout, once. */
export async function fetchLiveOrders(userId: string): Promise<Order[]> {
  const found = new Map<string, Order>()
  let unread = Infinity // places at the end of the list
  let start = 0
  while (unread > 0) {
    const size = bestPageSize(start)
    const page = Math.floor(start / size) + 1
    const path = `/api/order/user/${userId}?alive=true&page_size=${size}&page=${page}`
    const { orders, total } = await call<{ orders: Order[]; total: number }>('GET', path)
    for (const order of orders) found.set(order.order_id, order)
    unread = Math.min(unread, total)
    if ((page - 1) * size <= total - unread) unread = Math.min(unread, total - page * size)
    start = Math.max(0, total - unread - OVERLAP)
  }
  return [...found.values()]
}
