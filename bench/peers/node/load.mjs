// The load generator of "locus bench peers tables" for Node.js. Its argument names a driver. Each line of its input is
// a turn in JSON (see workInNode in ../tables_node.go). It answers with the number of operations or an error.

import { createInterface } from "node:readline";
import pg from "pg";
import postgres from "postgres";
import { Locus } from "./client/dist/index.js";

const times = (count, start) => Promise.all(Array.from({ length: count }, start));

// A driver connects, and returns the functions close and prepare. The latter returns the turn's operation, which takes
// a record with the arguments and the number of the caller, and resolves to a record or an array of them.
const drivers = {
  typescript({ nodes }) {
    const db = new Locus({ url: nodes.map((address) => `http://${address}`) });
    const operations = {
      get: ({ id }) => db.table("articles").get(id),
      mine: ({ buyer }) => db.app("tickets").mine(buyer),
      sale: ({ id, buyer }) => db.app("tickets").reserve({ id, buyer }),
      tenants: ({ hall, id, buyer }) => db.app("tickets").tenants({ hall, id, buyer }),
    };
    return { prepare: ({ workload }) => operations[workload], close: () => db.close() };
  },

  // Callers that share a connection pipeline their statements, which pg.Pool would prevent.
  async pg({ server, connections }) {
    const clients = await times(connections, () => new pg.Client({ ...server, pipeline: true }).connect());
    function prepare({ workload, statement }) {
      return async (record, caller) => {
        const query = { name: workload, text: statement, values: parameters(workload, record) };
        return (await clients[caller % connections].query(query)).rows;
      };
    }
    return { prepare, close: () => times(connections, (_, i) => clients[i].end()) };
  },

  // This driver prepares and pipelines by default. It opens connections lazily, unless they are reserved.
  async "postgres.js"({ server, connections }) {
    const sql = postgres({ ...server, max: connections });
    for (const connection of await times(connections, () => sql.reserve())) connection.release();
    function prepare({ workload, statement }) {
      // The statement becomes a tagged template, which is how programs call this driver.
      const strings = statement.split(/\$\d/);
      strings.raw = strings;
      return (record) => sql(strings, ...parameters(workload, record));
    }
    return { prepare, close: () => sql.end() };
  },
};

function parameters(workload, { id, buyer }) {
  if (workload === "get") return [id];
  return workload === "mine" ? [buyer] : [buyer, id];
}

/** Returns the result of operation n, as Size.Answer of internal/tableload does. The first record has the arguments. */
function answer({ workload, size }, n) {
  const id = (n * 7919) % size;
  if (workload === "get") {
    return [{ id, author: 1 + (id % (size / 10)), title: `What every programmer should know about the number ${id}` }];
  }
  if (workload === "mine") {
    const owners = size / 4;
    const owner = id % owners;
    return [0, 1, 2, 3].map((i) => ({ id: (1 << 30) + owner + i * owners, price: 40, buyer: `owner ${owner}` }));
  }
  return [{ id: n, hall: `hall ${n % 12}`, price: 40, buyer: `buyer ${id}` }];
}

/** Compares field by field, because a general comparison would take a noticeable part of an operation's time. */
function check(want, result) {
  const got = Array.isArray(result) ? result : [result];
  const matches = (record, i) => Object.keys(record).every((name) => got[i]?.[name] === record[name]);
  if (got.length !== want.length || !want.every(matches)) {
    throw new Error(`the answer is ${JSON.stringify(got)} instead of ${JSON.stringify(want)}`);
  }
}

// The connections stay open from turn to turn, unless their number changes.
let driver;
let connections;

async function run(turn) {
  if (turn.connections !== connections) {
    await driver?.close();
    driver = await drivers[process.argv[2]](turn);
    connections = turn.connections;
  }

  const operation = driver.prepare(turn);
  const end = performance.now() + 1000 * turn.seconds;
  let next = turn.first;
  await times(turn.callers, async (_, caller) => {
    while (next < turn.limit && performance.now() < end) {
      const want = answer(turn, next++);
      check(want, await operation(want[0], caller));
    }
  });
  return { ops: next - turn.first };
}

for await (const line of createInterface(process.stdin)) {
  const result = await run(JSON.parse(line)).catch((error) => ({ error: String(error) }));
  console.log(JSON.stringify(result));
}
