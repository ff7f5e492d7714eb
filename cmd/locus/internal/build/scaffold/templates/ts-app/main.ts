import { FunctionError, procedure, queue, table, view } from "@locuskv/functions";

export const seats = table("seats", {
  fields: { id: "integer", buyer: "string" },
  key: ["id"],
  indexes: { byBuyer: ["buyer"] },
});
const mail = queue<string>("mail");

export const reserve = procedure((tx, { id, buyer }: { id: number; buyer: string }) => {
  if (seats.get(tx, id)) throw new FunctionError(1, "the seat is not free", { id });
  seats.insert(tx, { id, buyer });
  mail.enqueue(tx, `To ${buyer}: seat ${id} is yours.`);
});

export const mine = view((tx, buyer: string) => [...seats.scan(tx, { index: "byBuyer", equal: [buyer] })]);
