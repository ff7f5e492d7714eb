// The interpreter for procedures.

import { procedure, Refusal, table } from "@locuskv/functions";

const operations = {
  insert: (tx, t, o) => t.insert(tx, o.record),
  put: (tx, t, o) => t.put(tx, o.record),
  update: (tx, t, o) => t.update(tx, o.key, o.set),
  delete: (tx, t, o) => t.delete(tx, o.key),
  get: (tx, t, o) => t.get(tx, o.key, { index: o.index }),
  get_many: (tx, t, o) => t.getMany(tx, o.keys, { index: o.index }).map((row) => row ?? null),
  count: (tx, t, o) => t.count(tx, o.selection),
  rewrite(tx, t, o) {
    const row = t.get(tx, o.key);
    if (row) t.put(tx, { ...row, rewritten: true });
    return row !== undefined;
  },
  scan(tx, t, o) {
    const [results, loop] = [[], [...(o.loop ?? [])]];
    for (const row of t.scan(tx, o.selection)) {
      results.push(row);
      if (loop.length > 0) results.push(run(tx, t, loop.shift()));
    }
    return results;
  },
};

function run(tx, t, o) {
  try {
    return operations[o.op](tx, t, o) ?? null;
  } catch (error) {
    if (error instanceof Refusal) return { refused: error.code };
    throw error;
  }
}

export const step = procedure({ keyspaces: ["procedure*"] }, (tx, s) => s.ops.map((o) => run(tx, table(s.table), o)));
