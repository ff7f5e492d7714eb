// The interpreter for the TypeScript client. It replaces the steps under the keys in its arguments with their results.

import { Locus, LocusError } from "@locuskv/client";

const operations = {
  define: (t, o) => t.create(o.definition),
  insert: (t, o) => t.insert(o.record),
  put: (t, o) => t.put(o.record),
  update: (t, o) => t.update(o.key, o.set),
  delete: (t, o) => t.delete(o.key),
  get: (t, o) => t.get(o.key, { index: o.index }),
  get_many: async (t, o) => (await t.getMany(o.keys, { index: o.index })).map((row) => row ?? null),
  count: (t, o) => t.count(o.selection),
  async rewrite(t, o) {
    const row = await t.get(o.key);
    if (row) await t.put({ ...row, rewritten: true });
    return row !== undefined;
  },
  async scan(t, o) {
    const [results, loop] = [[], [...(o.loop ?? [])]];
    for await (const row of t.scan(o.selection)) results.push(row, ...(await run(t, loop.splice(0, 1))));
    return results;
  },
  async query(t, o) {
    const { group_by: groupBy, ...rest } = o.query;
    const { columns, rows } = await ("partition" in o ? t.partition(o.partition) : t).query({ groupBy, ...rest });
    return rows.map((row) => columns.map((name) => row[name]));
  },
};

async function run(t, ops) {
  const results = [];
  for (const o of ops) {
    try {
      results.push((await operations[o.op](t, o)) ?? null);
    } catch (error) {
      if (!(error instanceof LocusError)) throw error;
      results.push({ refused: error.code });
    }
  }
  return results;
}

const db = new Locus({ timeout: 120_000 });
const steps = db.keyspace("default");
for (const key of process.argv.slice(2)) {
  const { table, transaction, ops } = await steps.getJSON(key);
  const perform = (on) => run(on.table(table), ops);
  await steps.putJSON(key, await (transaction ? db.transact(perform) : perform(db)));
}
await db.close();
