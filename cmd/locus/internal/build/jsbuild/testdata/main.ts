// The functions of the tests in this package.

import {
  Decimal, FunctionError, Refusal, map, pack, procedure, pure, range, readOnly, readWrite, table, trigger, unpack,
  type Change, type Span,
} from "@locuskv/functions";
import { firstName } from "./names.js";
import settings from "./settings.json" with { type: "json" };

type Counted = { n: number; [field: string]: unknown };

export const bump = readWrite((tx, by: number = 1) => {
  const record = tx.get<Counted>(tx.key) ?? { n: 0 };
  record.n += by;
  tx.put(tx.key, record);
  return record.n;
});

export const bumpLarge = procedure({ keyspaces: ["default"] }, (tx) => {
  const record = tx.keyspace("default").get<Counted>(tx.key)!;
  tx.keyspace("default").put(tx.key, { ...record, n: record.n + 1 });
});

// These run the source in their argument, so that a test has its code beside the expected result.
const sdk = { Decimal, FunctionError, Refusal, pack, unpack, table, firstName, settings };
const evaluate = (tx: unknown, code: string): unknown => new Function("tx", ...Object.keys(sdk), code)(tx, ...Object.values(sdk));
export const compute = pure((code: string) => evaluate(undefined, code));
export const onKey = readWrite(evaluate);
export const inProcedure = procedure({ tables: ["people"], keyspaces: ["default", "queues"], readKeyspaces: ["fixed"] }, evaluate);

export const echo = pure((value: unknown) => value);
export const list = readOnly({ reads: ["g/"] }, (tx, span: Span) => [...tx.text.scan(span)].map(({ key }) => key));

export const onChange = trigger((tx, change: Change<Counted>) => tx.put(change.key, change));
export const onChangeText = trigger({ keyspaces: ["default"] }, (tx, change) => tx.keyspace("default").put("seen", change.text));

function mergeSums(sums: Map<string, number>, others: Map<string, number>): Map<string, number> {
  for (const [city, sum] of others) sums.set(city, (sums.get(city) ?? 0) + sum);
  return sums;
}

export const byValues = range({
  init: () => new Map<string, number>(),
  add: (sums, sale: { city: string; amount: number }) => sums.set(sale.city, (sums.get(sale.city) ?? 0) + sale.amount),
  merge: mergeSums,
});

export const byColumns = range(
  { columns: { city: "string", amount: "number" } },
  {
    init: () => new Map<string, number>(),
    add: (sums, { city = "", amount = 0 }) => sums.set(city, (sums.get(city) ?? 0) + amount),
    merge: mergeSums,
  },
);

export const collect = range({
  init: (): unknown[] => [],
  add: (all, value) => [...all, value],
  merge: (all, others) => [...all, ...others],
  result: (all) => ({ all: all.sort(), decimals: all.filter((value) => value instanceof Decimal).length }),
});

class Sum {
  n = 0;
}
export const withClass = range({ init: () => new Map<string, Sum>(), add: (sums, _, key) => sums.set(key, new Sum()), merge: (a) => a });

export const hoard = range(
  { format: "bytes" },
  { init: (): Uint8Array[] => [], add: (all, value: Uint8Array) => [...all, value], merge: (all) => all },
);

export const repeat = map((value, key, times: number = 1) => Array.from({ length: times }, () => [key, value]));

export const rows = map(
  { columns: { id: "key", "a.b": "integer", f: "number", s: "string", ok: "boolean", j: "json" } },
  function* (row) {
    yield row;
  },
);
