import { FunctionError, range, readWrite } from "@locuskv/functions";

/** Adds the argument to the number under the key of the call, and returns the sum. */
export const add = readWrite((tx, n: number): number => {
  if (typeof n !== "number") throw new FunctionError(1, "the argument must be a number");
  const sum = (tx.get<number>(tx.key) ?? 0) + n;
  tx.put(tx.key, sum);
  console.log(tx.key, "is now", sum);
  return sum;
});

/** Sums the amounts of each city. The node extracts the two fields from the JSON of the records. */
export const totals = range(
  { columns: { city: "string", amount: "number" } },
  {
    init: () => new Map<string, number>(),
    add: (sums, { city = "", amount = 0 }) => sums.set(city, (sums.get(city) ?? 0) + amount),
    merge(sums, others) {
      for (const [city, sum] of others) sums.set(city, (sums.get(city) ?? 0) + sum);
      return sums;
    },
  },
);
