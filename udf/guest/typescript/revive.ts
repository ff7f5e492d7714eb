// Gives the times and bytes in the rows of a table with fields the types that the declaration promises.

import type { Fields } from "./fields.js";
import { fromBase64 } from "./host.js";

// The runtime later replaces Date with a slower one, which also reads other formats.
const EngineDate = Date;

/**
 * Returns the Date for a stored time. A Date has only milliseconds, so it keeps a text that it would not write itself,
 * and is written as that text until it is changed. Otherwise a row that is written back would lose its microseconds.
 */
function dateOf(text: string): Date | string {
  const date = new EngineDate(text);
  const time = date.getTime();
  if (text[10] !== "T" || Number.isNaN(time)) return text;
  if (text.length === "2030-01-31T12:00:00.000Z".length) return date;
  const toJSON = () => (date.getTime() === time ? text : new EngineDate(date).toJSON());
  return Object.defineProperty(date, "toJSON", { value: toJSON });
}

function bytesOf(text: string): Uint8Array | string {
  try {
    return fromBase64(text);
  } catch {
    return text;
  }
}

/** Converts the fields of a row in place. A value from before a migration may have another type, and stays as it is. */
export type Reviver = <Row>(row: Row) => Row;

/** Returns undefined if the rows need no conversion. */
export function reviverOf(fields: Fields): Reviver | undefined {
  const converted = Object.entries(fields)
    .filter(([, type]) => /^(time|bytes)/.test(type))
    .map(([name, type]) => ({ name, convert: type.startsWith("time") ? dateOf : bytesOf }));
  if (converted.length === 0) return undefined;

  return (row) => {
    if (!row) return row;
    const values = row as Record<string, unknown>;
    for (let i = 0; i < converted.length; i++) {
      const { name, convert } = converted[i]!;
      const value = values[name];
      if (typeof value === "string") {
        values[name] = convert(value);
      } else if (Array.isArray(value)) {
        values[name] = value.map((each) => (typeof each === "string" ? convert(each) : each));
      }
    }
    return row;
  };
}
