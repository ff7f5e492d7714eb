import { FunctionError, procedure, table, view } from "@locuskv/functions";

type Seat = { id: number; price: number; buyer?: string };
const seats = table<Seat>("seats");
const articles = table<{ author: number }>("articles"), authors = table<{ name: string }>("authors");

export const reserve = procedure({ tables: [seats], keyspaces: ["queues"] }, (tx, order: { id: number; buyer: string }) => {
  const seat = seats.get(tx, order.id);
  if (!seat || seat.buyer) throw new FunctionError(1, "the seat is not free");
  tx.queue("mail").enqueue(`To ${order.buyer}: seat ${seat.id} is yours.`);
  return seats.update(tx, seat.id, { buyer: order.buyer });
});

export const page = view({ tables: [articles, authors] }, (tx) => {
  const { records } = articles.list(tx, { reverse: true, limit: 20 });
  return authors.getMany(tx, records.map((a) => a.author)).map((author, i) => ({ ...records[i], name: author?.name }));
});
