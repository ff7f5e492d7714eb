// The interpreter for procedures and views. It must also work with the SDK of the newest release.
//
// An operation's `form` chooses among the equivalent ways to call the SDK. The form 0 is the usual one throughout.

import { Refusal } from "@locuskv/functions";

// Each argument takes its own digit of the form, so that unusual ones occur in all combinations.
const choose = (o, digit, forms) => forms[Math.floor((o.form ?? 0) / 10 ** digit) % 10] ?? forms[0];

class Plain {}

const withGetters = (object) => {
  const getters = Object.entries(object).map(([name, value]) => [name, { enumerable: true, get: () => value }]);
  return Object.defineProperties({}, Object.fromEntries(getters));
};

const objectForms = [
  (object) => object,
  (object) => Object.freeze({ ...object }),
  (object) => Object.assign(Object.create(null), object),
  (object) => Object.assign(new Plain(), object),
  (object) => new Proxy(object, {}),
  withGetters,
];

// replaceFields refuses a field that is undefined, so only the other methods get such a record.
const replacementForms = [
  ...objectForms,
  (record) => ({ toJSON: () => record }),
  (record) => new Map(Object.entries(record)),
  (record) => {
    const copy = { removed: 1, ...record };
    delete copy.removed;
    return copy;
  },
];

const recordForms = [...replacementForms, (record) => ({ unset: undefined, ...record })];

const valueForms = [
  (value) => value,
  (value) => (Number.isSafeInteger(value) ? BigInt(value) : value),
  (value) => (typeof value === "string" && /^2026-.*Z$/.test(value) ? new Date(value) : value),
  (value) => (typeof value === "string" ? value.slice(0, 1) + value.slice(1) : value),
];

// A single value needs no array. A Decimal is an object, which the SDK also takes as one value.
const keyForms = [
  (key) => (key.length === 1 ? key[0] : key),
  (key) => key,
  (key) => Object.freeze([...key]),
  (key) => new Proxy(key, {}),
];

const txForms = [
  (tx) => tx,
  (tx) => ({ run: (operation) => tx.run(operation) }),
  (tx) => Object.create(tx),
];

const tableForms = [
  (table) => table,
  (table) => Object.create(table),
  (table) => new (class extends table.constructor {})(table.name),
];

const iterationForms = [
  (rows, visit) => {
    for (const row of rows) visit(row);
  },
  (rows, visit) => {
    for (let next = rows.next(); !next.done; next = rows.next()) visit(next.value);
  },
  (rows, visit) => Array.from(rows, visit),
  (rows, visit) => [...rows].forEach(visit),
  (rows, visit) => {
    const delegate = function* () {
      yield* rows;
    };
    for (const row of delegate()) visit(row);
  },
  (rows, visit) => rows.map((row) => row).forEach(visit),
];

// A wrong value stays as it is, because the message of the refusal quotes it.
const valueOf = (o, value) => (o.misuse ? value : choose(o, 0, valueForms)(value));
const keyOf = (o, key) => choose(o, 1, keyForms)(key.map((value) => valueOf(o, value)));
const recordOf = (o, record) => choose(o, 2, recordForms)(record);
const writeOptionsOf = (o) => choose(o, 3, [undefined, {}, { ttl: undefined }]);

function indexOf(o) {
  if (o.index === undefined) return choose(o, 3, [undefined, {}, { index: undefined }, { index: "" }]);
  return choose(o, 3, objectForms)({ index: o.index });
}

function selectionOf(o, more) {
  const unset = choose(o, 2, [{}, { index: undefined, from: undefined, limit: undefined }]);
  const selection = { ...unset, ...o.selection, ...more };
  selection.equal &&= selection.equal.map((value) => valueOf(o, value));
  for (const bound of ["from", "after", "through", "before"]) {
    if (bound in selection) selection[bound] = valueOf(o, selection[bound]);
  }
  return choose(o, 3, objectForms)(selection);
}

class Run {
  notes = [];

  constructor(tx, table) {
    this.tx = tx;
    this.table = table;
  }

  do(o) {
    const tx = choose(o, 4, txForms)(this.tx);
    const table = choose(o, 5, tableForms)(this.table);
    try {
      return this[o.op](tx, table, o) ?? null;
    } catch (error) {
      if (!(error instanceof Refusal)) throw error;
      this.notes.push(`${error.code} [${error.index ?? ""}] ${error.message}`);
      return { refused: error.code };
    }
  }

  insert = (tx, t, o) => t.insert(tx, recordOf(o, o.record), writeOptionsOf(o));
  put = (tx, t, o) => t.put(tx, recordOf(o, o.record), writeOptionsOf(o));
  update = (tx, t, o) => t.update(tx, keyOf(o, o.key), recordOf(o, o.set), writeOptionsOf(o));
  delete = (tx, t, o) => t.delete(tx, keyOf(o, o.key));
  get = (tx, t, o) => t.get(tx, keyOf(o, o.key), indexOf(o));
  count = (tx, t, o) => t.count(tx, selectionOf(o));
  list = (tx, t, o) => t.list(tx, selectionOf(o));

  get_many(tx, t, o) {
    const keys = o.keys.map((key) => keyOf(o, key));
    return t.getMany(tx, keys, indexOf(o)).map((row) => row ?? null);
  }

  replace_fields(tx, t, o) {
    if (!t.replaceFields) return tx.run({ op: "table.replace_fields", table: t.name, key: o.key, set: o.set });
    return t.replaceFields(tx, keyOf(o, o.key), choose(o, 2, replacementForms)(o.set), writeOptionsOf(o));
  }

  rewrite(tx, t, o) {
    const row = t.get(tx, keyOf(o, o.key));
    if (row === undefined) return false;
    const changed = choose(o, 0, [() => ({ ...row, rewritten: true }), () => Object.assign(row, { rewritten: true })]);
    t.put(tx, recordOf(o, changed()));
    return true;
  }

  scan(tx, t, o) {
    const results = [];
    const loop = [...(o.loop ?? [])];
    const rows = o.page ? this.pages(tx, t, o) : t.scan(tx, selectionOf(o));
    choose(o, 1, iterationForms)(rows, (row) => {
      results.push(o.form ? { ...row } : row);
      if (o.form) {
        // Changing a row must not affect the rows that follow.
        row.visited = true;
        delete row.cargo;
      }
      if (loop.length > 0) results.push(this.do(loop.shift()));
    });
    return results;
  }

  *pages(tx, t, o) {
    let cursor = o.selection.cursor;
    do {
      const page = t.list(tx, selectionOf(o, { limit: o.page, cursor }));
      const position = page.next?.split(".")[0] ?? ""; // the suffix depends on the transaction's other scans
      this.notes.push(`page ${page.records.length} ${position}`);

      if (!cursor && position) {
        const selection = { ...o.selection, limit: o.page, cursor: position, reverse: !o.selection.reverse };
        const { refused } = this.do({ op: "list", selection });
        if (!refused) throw new Error("a query has accepted the cursor of its reverse");
      }
      yield* page.records;
      cursor = page.next;
    } while (cursor);
  }
}

/** Returns the outcome of a step. */
export function interpret(tx, table, step) {
  const run = new Run(tx, table);
  return { results: step.ops.map((o) => run.do(o)), notes: run.notes };
}
