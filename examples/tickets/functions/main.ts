import { type Change, FunctionError, procedure, table, trigger, type Tx } from "@locuskv/functions";

/** A seat at one event. It is free while it has no buyer. */
export interface Seat {
  tenant: string;
  event: string;
  seat: string;
  price: number;
  buyer?: string;
  seller?: string;
}

export interface Order {
  tenant: string;
  event: string;
  seat: string;
  buyer: string;
}

// Both tables are in the keyspace box, and are partitioned by tenant.
const seats = table<Seat>("box:seats");
const sales = table<{ tenant: string; event: string; sold: number; revenue: number }>("box:sales");

const codeInvalid = 1;
const codeTaken = 2;

/**
 * Sells a seat and enqueues a mail to its buyer, or does neither. With asCaller, an order can name only a tenant that its
 * caller has a grant for.
 */
export const reserve = procedure({ tables: [seats], keyspaces: ["mail"], asCaller: true }, (tx, order: Order): Seat => {
  if (!order.buyer) throw new FunctionError(codeInvalid, "the order has no buyer");
  const seat = seats.get(tx, [order.tenant, order.event, order.seat]);
  if (!seat) throw new FunctionError(codeInvalid, "there is no such seat");
  if (seat.buyer) throw new FunctionError(codeTaken, "the seat is taken");
  seat.buyer = order.buyer;
  seat.seller = tx.caller;
  seats.put(tx, seat);
  tx.queue(seat.tenant, "mail").enqueue(`To ${seat.buyer}: seat ${seat.seat} for ${seat.event} is yours.`);
  return seat;
});

/** Takes a seat's previous state out of the totals and adds the new one, so it also follows refunds and deletes. */
export const tally = trigger({ tables: [sales] }, (tx, change: Change<Seat>) => {
  count(tx, change.previous, -1);
  count(tx, change.value, +1);
});

/** Adds a seat n times to the totals of its event, if the seat exists and is sold. */
function count(tx: Tx, seat: Seat | undefined, n: number): void {
  if (!seat?.buyer) return;
  const { tenant, event, price } = seat;
  const { sold, revenue } = sales.get(tx, [tenant, event]) ?? { sold: 0, revenue: 0 };
  sales.put(tx, { tenant, event, sold: sold + n, revenue: revenue + n * price });
}
