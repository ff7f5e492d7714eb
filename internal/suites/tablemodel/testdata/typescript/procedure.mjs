// A procedure and a view outside an app.

import { procedure, table, view } from "@locuskv/functions";
import { interpret } from "./interpreter.mjs";

const options = { keyspaces: ["model*", "box*", "default"] };

function run(tx, step) {
  if (step.detour) tx.keyspace("default").get("far");
  return interpret(tx, table(step.table), step);
}

export const write = procedure(options, run);
export const read = view(options, run);
