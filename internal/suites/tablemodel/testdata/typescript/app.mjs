// An app. The test replaces its table with that of each seed.

import { counter, procedure, table, view } from "@locuskv/functions";
import { interpret } from "./interpreter.mjs";

const rows = table("rows", { key: ["id:integer"] });
const far = counter("far");

function unconfined(tx, step) {
  if (step.detour) tx.keyspace("").get(["far"]);
  return interpret(tx, rows, step);
}

function confined(tx, step) {
  if (step.detour) far.get(tx);
  return interpret(tx, rows, step);
}

function confinedTo(type) {
  const options = { partition: `partition:${type}`, shared: [far] };
  return [procedure(options, confined), view(options, confined)];
}

export const write = procedure(unconfined);
export const read = view(unconfined);
export const [write_string, read_string] = confinedTo("string");
export const [write_integer, read_integer] = confinedTo("integer");
export const [write_float64, read_float64] = confinedTo("float64");
export const [write_float32, read_float32] = confinedTo("float32");
export const [write_bool, read_bool] = confinedTo("bool");
export const [write_time, read_time] = confinedTo("time");
export const [write_uuid, read_uuid] = confinedTo("uuid");
export const [write_bytes, read_bytes] = confinedTo("bytes");
