// Turns exceptions and logged values into text, with the lines of the source files.

import { FunctionError } from "../errors.js";
import { Format, host } from "../host.js";

const codeCrashed = -1;
const codeData = -100;
const maxFrames = 6;

/** Returns "file:line" for a position in the bundle, unless that is in the SDK. sourcemap.go describes the table. */
function locate(table: Uint8Array, line: number, column: number): string | undefined {
  const numbers = new DataView(table.buffer);
  const count = numbers.getUint32(0, true);
  const field = (entry: number, i: number): number => numbers.getUint32(4 + 16 * entry + 4 * i, true);
  let low = 0;
  for (let high = count; high - low > 1; ) {
    const middle = (low + high) >> 1;
    if ((field(middle, 0) - line || field(middle, 1) - column) <= 0) low = middle;
    else high = middle;
  }
  const name = table.subarray(4 + 16 * count + field(low, 2));
  const file = host.convert<string>(Format.bytes, name.subarray(0, name.indexOf(0)), Format.text);
  return file ? `${file}:${field(low, 3)}` : undefined;
}

/** Returns the calls that led to an error, innermost first. Of those in libraries, only the first is kept. */
function framesOf(error: unknown): { name: string; at: string }[] {
  const table = host.sourceMap();
  const frames: { name: string; at: string }[] = [];
  for (const frame of error instanceof Error ? `${error.stack}`.split("\n") : []) {
    const [name = "", position] = frame.trim().slice("at ".length, -1).split(" (bundle:");
    const at = position && locate(table, ...(position.split(":").map(Number) as [number, number]));
    if (!at || (frames.length > 0 && isLibrary(at))) continue;
    if (frames.push({ name, at }) === maxFrames) break;
  }
  return frames;
}

const isLibrary = (at: string): boolean => at.includes("node_modules/");

function withLine(text: string, frames: { at: string }[]): string {
  const frame = frames.find(({ at }) => !isLibrary(at)) ?? frames[0];
  return frame ? `${frame.at}: ${text}` : text;
}

/** Formats a value for the log. It does not throw, so that logging cannot fail a call. */
export function show(value: unknown): string {
  if (value instanceof Error) return withLine(`${value}`, framesOf(value));
  if (typeof value !== "object") return String(value);
  const text = (format: Format): string => host.convert(format, value, Format.text);
  try {
    return Object.prototype.toString.call(value) === "[object Generator]" ? "[generator]" : text(Format.json);
  } catch (error) {
    try {
      return `${text(Format.standard)} (${(error as Error).message})`;
    } catch {
      return `[${(error as Error).message}]`;
    }
  }
}

const hints: [RegExp, string][] = [
  [/^(fetch|setTimeout|setInterval|process|require|Buffer|Intl|Temporal) is not defined/,
    "functions have no network, timers, Intl, Temporal or modules of Node.js"],
  [/^URL(SearchParams)? is not defined/, 'run "npm install core-js-pure", and build again'],
  [/convert .*bigint|bigint .*number/i, "an integer beyond 2^53 is read as a bigint, so convert with BigInt() or Number()"],
  [/the value is not JSON/, "other values can be read as text or bytes"],
];

/** Fails the call. An error that the engine throws is a crash, which `locus fn logs --crashed` shows. */
export function fail(error: unknown, starved: boolean): void {
  if (error instanceof FunctionError) {
    try {
      if (error.data !== undefined) host.error(codeData, host.convert(Format.json, error.data, Format.text));
    } catch (cause) {
      host.log(`the data of the error is left out: ${cause}`);
    }
    return host.error(error.code, error.message.toWellFormed());
  }
  const frames = framesOf(error);
  let text = error instanceof Error ? `${error}` : `it threw ${show(error)}`;
  let crashed = true;
  if (starved && (error === null || text.includes("out of memory"))) {
    text = "it needs more memory than a function may use; keep fewer records, groups or strings at a time";
  } else if (error instanceof Error && /^(Type|Range|Reference|Syntax|Internal)Error$/.test(error.name)) {
    const hint = hints.find(([pattern]) => pattern.test(error.message.slice(0, 200)));
    if (hint) text += `; ${hint[1]}`;
  } else {
    crashed = false;
  }
  if (frames.length > 1) host.log(frames.map(({ name, at }) => `at ${name} (${at})`).join("\n").toWellFormed());
  host.error(crashed ? codeCrashed : 0, withLine(text.slice(0, 4096), frames).toWellFormed());
}
