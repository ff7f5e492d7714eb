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

/** Returns a function that validates its argument, and passes the validator's output to f. */
export function validated(schema: Schema, f: (argument: never) => unknown): (argument: unknown) => unknown {
  const standard = schema["~standard"];
  if (!standard) throw new TypeError(`the option "args" must be a Standard Schema, such as z.object({...}) of zod 3.24 or later`);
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
