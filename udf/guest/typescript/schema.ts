// Checks arguments with the validators of other libraries.

import { FunctionError } from "./errors.js";

interface Outcome {
  readonly value?: unknown;
  readonly issues?: readonly { message: string; path?: readonly (PropertyKey | { key: PropertyKey })[] | undefined }[] | undefined;
}

/** A validator with the interface Standard Schema, which those of zod and valibot have. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Outcome | Promise<Outcome>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

const codeInvalid = 400;
const maxIssues = 10;
const parts = new Set<unknown>();

/** Runs each part of zod 4's schemas in the build. They compile code on their first use, which every call would repeat. */
export function warmSchemas(): void {
  const probe = new Proxy({}, { get: () => NaN }); // its fields reach neither default values nor refinements
  for (const part of parts) {
    if (typeof part !== "object" || part === null || parts.size > 20_000) continue; // getters can make schemas without end
    const zod = (part as { _zod?: { def: object; innerType?: object } })._zod;
    if (zod) void (part as Partial<Schema>)["~standard"]?.validate(probe);
    const members: Record<string, unknown> = zod ? { def: zod.def, lazy: zod.innerType } : (part as never);
    for (const name of Object.keys(members)) if (name !== "defaultValue") parts.add(members[name]); // that getter makes a value
  }
  parts.clear();
}

/** Returns a function that validates its argument, and passes the validator's output to f. */
export function validated(schema: Schema, f: (argument: never) => unknown): (argument: unknown) => unknown {
  const standard = schema["~standard"];
  if (!standard) throw new TypeError(`the option "args" must be a Standard Schema, such as z.object({...}) of zod 3.24 or later`);
  if ("_zod" in schema) parts.add(schema);
  function proceed(argument: unknown, outcome = standard.validate(argument)): unknown {
    if (outcome instanceof Promise) return outcome.then((settled) => proceed(argument, settled));
    if (!outcome.issues) return f(outcome.value as never);
    if (argument === null) return proceed(undefined); // a caller without an argument sends null
    // Messages and paths can quote the argument, and the data of an error is bounded.
    const issues = outcome.issues.slice(0, maxIssues).map(({ path = [], message }) => ({
      path: path.map((part) => String(typeof part === "object" ? part.key : part)).join(".").slice(0, 64),
      message: message.slice(0, 200),
    }));
    const text = issues.map(({ path, message }) => (path ? `${path}: ${message}` : message)).join("; ");
    throw new FunctionError(codeInvalid, `invalid argument: ${text}`, { issues });
  }
  return proceed;
}
