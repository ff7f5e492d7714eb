import { isUtf8 } from "node:buffer";

/** Returns its argument, and refuses a string that UTF-8 would change. */
export function wellFormed(text: string): string {
  if (!text.isWellFormed()) throw new TypeError("the string has an unpaired surrogate, so it is not valid Unicode");
  return text;
}

/** Decodes UTF-8, and refuses other bytes. */
export function textOf(data: string | Buffer, complaint: string): string {
  if (typeof data !== "string" && !isUtf8(data)) throw new TypeError(complaint);
  return data.toString();
}
