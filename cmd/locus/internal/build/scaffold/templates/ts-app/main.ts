import { FunctionError, procedure, queue, table, view } from "@locuskv/functions";

const seats = table<{ id: number; buyer: string }>("seats", { key: ["id:integer"], indexes: { byBuyer: ["buyer:string"] } });
const mail = queue<string>("mail");

export const reserve = procedure((tx, { id, buyer }: { id: number; buyer: string }) => {
  if (seats.get(tx, id)) throw new FunctionError(1, "the seat is not free", { id });
  seats.insert(tx, { id, buyer });
  mail.enqueue(tx, `To ${buyer}: seat ${id} is yours.`);
});

export const mine = view((tx, buyer: string) => [...seats.scan(tx, { index: "byBuyer", equal: [buyer] })]);
