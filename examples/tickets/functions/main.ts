import { FunctionError, procedure, queue, type RowOf, table, trigger, type Tx, view } from "@locuskv/functions";

type Show = { tenant: string; event: string };

/** A seat at one event. It is free while it has no buyer. */
const seats = table("seats", {
  fields: { tenant: "string", event: "string", seat: "string", price: "integer", buyer: "string?", seller: "string?" },
  key: ["tenant", "event", "seat"],
  partition: "tenant",
  indexes: { byBuyer: ["tenant", "buyer"] },
});
const sales = table("sales", {
  fields: { tenant: "string", event: "string", sold: "integer", revenue: "integer" },
  key: ["tenant", "event"],
  partition: "tenant",
});
const mail = queue<string>("mail");

/** Sells a seat and enqueues a mail to its buyer, or does neither. It can reach only the tenant that the order names. */
export const reserve = procedure({ partition: "tenant" }, (tx, order: Show & { seat: string; buyer: string }) => {
  const key = [order.tenant, order.event, order.seat] as const;
  const seat = seats.get(tx, key);
  if (!seat) throw new FunctionError(1, "there is no such seat");
  if (seat.buyer) throw new FunctionError(2, "the seat is taken");
  if (!order.buyer) throw new FunctionError(3, "the order has no buyer");
  mail.enqueue(tx, `To ${order.buyer}: seat ${seat.seat} for ${seat.event} is yours.`);
  return seats.update(tx, key, { buyer: order.buyer, seller: tx.caller });
});

/** Returns all that the page shows. */
export const seatMap = view({ partition: "tenant" }, (tx, { tenant, event }: Show) => ({
  ...(sales.get(tx, [tenant, event]) ?? { tenant, event, sold: 0, revenue: 0 }),
  seats: [...seats.scan(tx, { equal: [tenant, event] })].map(({ seat, price, buyer }) => ({ seat, price, buyer })),
}));

/** Takes a seat's previous state out of the totals and adds the new one, so it also follows refunds and deletes. */
export const tally = trigger({ on: seats }, (tx, change) => {
  count(tx, change.previous, -1);
  count(tx, change.value, +1);
});

/** Adds a seat n times to the totals of its event, if the seat exists and is sold. */
function count(tx: Tx, seat: RowOf<typeof seats> | undefined, n: number): void {
  if (!seat?.buyer) return;
  const { tenant, event, price } = seat;
  const { sold, revenue } = sales.get(tx, [tenant, event]) ?? { sold: 0, revenue: 0 };
  sales.put(tx, { tenant, event, sold: sold + n, revenue: revenue + n * price });
}
