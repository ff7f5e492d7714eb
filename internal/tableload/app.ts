import { FunctionError, procedure, queue, table, view } from "@locuskv/functions";

const seats = table("seats", {
  fields: { id: "integer", price: "integer", buyer: "string?", hall: "string?" },
  key: ["id"],
  indexes: { byBuyer: ["buyer"] },
});
const mail = queue<string>("mail");

export const reserve = procedure((tx, order: { id: number; buyer: string }) => {
  const seat = seats.get(tx, order.id);
  if (!seat || seat.buyer) throw new FunctionError(1, "the seat is not free");
  mail.enqueue(tx, `To ${order.buyer}: seat ${order.id} is yours.`);
  return seats.update(tx, order.id, { buyer: order.buyer });
});
export const mine = view((tx, buyer: string) => [...seats.scan(tx, { index: "byBuyer", equal: [buyer] })]);

table("articles", { key: ["id:integer"], indexes: { "by-author": ["author:integer"] } });
const hallSeats = table("hallSeats", {
  fields: { hall: "string", id: "integer", price: "integer", buyer: "string?" },
  key: ["hall", "id"], partition: "hall", indexes: { byBuyer: ["hall", "buyer"] },
});

export const tenants = procedure({ partition: "hall" }, (tx, order: { hall: string; id: number; buyer: string }) => {
  const seat = hallSeats.get(tx, [order.hall, order.id]);
  if (!seat || seat.buyer) throw new FunctionError(1, "the seat is not free");
  mail.enqueue(tx, `To ${order.buyer}: seat ${order.id} is yours.`);
  return hallSeats.update(tx, [order.hall, order.id], { buyer: order.buyer });
});
