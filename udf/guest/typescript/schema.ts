// Checks arguments with the validators of other libraries.

import { FunctionError } from "./errors.js";
import { procedureTx } from "./procedure.js";
import { unpack } from "./tuple.js";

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

function invalid(all: NonNullable<Outcome["issues"]>): FunctionError {
  // Messages and paths can quote the argument, and the data of an error is bounded.
  const issues = all.slice(0, maxIssues).map(({ path = [], message }) => ({
    path: path.map((part) => String(typeof part === "object" ? part.key : part)).join(".").slice(0, 64),
    message: message.slice(0, 200),
  }));
  const text = issues.map(({ path, message }) => (path ? `${path}: ${message}` : message)).join("; ");
  return new FunctionError(codeInvalid, `invalid argument: ${text}`, { issues });
}

function fieldAt(value: unknown, path: readonly string[]): unknown {
  for (let i = 0; i < path.length; i++) value = (value as Record<string, unknown> | undefined)?.[path[i]!];
  return value;
}

/** Reports whether a field that a validator has converted names another partition than that of the call. */
function leavesHome(value: unknown): boolean {
  const [home] = unpack(procedureTx.key);
  if (home instanceof Date) return +home !== +new Date(value as string);
  if (typeof value === "object") return false; // such as an instance of the program's own class, which is no key
  const uuid = (home as { uuid?: string } | undefined)?.uuid;
  return uuid ? uuid !== `${value}`.toLowerCase() : `${home}` !== `${value}`;
}

/**
 * Returns a function that validates its argument, and passes the validator's output to f. `partition` is the option of a
 * confined function. The node has checked the caller's grant only for the partition in the original argument.
 */
export function validated(schema: Schema, f: (argument: never) => unknown, partition?: string) {
  const standard = schema["~standard"];
  if (!standard) throw new TypeError(`the option "args" must be a Standard Schema, such as z.object({...}) of zod 3.24 or later`);
  if ("_zod" in schema) parts.add(schema);
  const path = partition ? partition.replace(/:\w+$/, "").split(".") : undefined;

  function validate(argument: unknown, next: (outcome: Outcome) => unknown): unknown {
    const outcome = standard.validate(argument);
    return outcome instanceof Promise ? outcome.then(next) : next(outcome);
  }

  return (argument: unknown): unknown => {
    const given = path && fieldAt(argument, path); // a validator may modify the argument
    function proceed({ issues, value }: Outcome): unknown {
      if (issues) throw invalid(issues);
      const field = path && fieldAt(value, path);
      if (field !== given && field !== undefined && leavesHome(field)) {
        throw invalid([{ path, message: "the validator has changed the partition that the caller named" }]);
      }
      return f(value as never);
    }
    if (argument !== null) return validate(argument, proceed);

    // A caller without an argument sends null. That stays null if the schema allows it, and otherwise gets the default.
    return validate(null, (asNull) => {
      if (!asNull.issues && asNull.value === null) return proceed(asNull);
      return validate(undefined, (asMissing) => proceed(asMissing.issues && !asNull.issues ? asNull : asMissing));
    });
  };
}
