// Checks arguments with the validators of other libraries.

import { FunctionError } from "./errors.js";
import { procedureTx } from "./procedure.js";
import { unpack } from "./tuple.js";

interface Outcome {
  readonly value?: unknown;
  readonly issues?: readonly {
    message: string;
    path?: readonly (PropertyKey | { key: PropertyKey })[] | undefined
  }[] | undefined;
}

/** A validator that implements the Standard Schema interface, as those of zod and valibot do. */
export interface Schema<Input = unknown, Output = Input> {
  readonly "~standard": {
    readonly validate: (value: unknown) => Outcome | Promise<Outcome>;
    readonly types?: { readonly input: Input; readonly output: Output } | undefined;
  };
}

/** A function that makes a validator takes no memory in the module, but runs in each call. */
export type Validator<Input = unknown, Output = Input> = Schema<Input, Output> | (() => Schema<Input, Output>);

const codeInvalid = 400;
const maxIssues = 10;
/** The schemas of zod 4 that functions use. warmSchemas adds their parts to the set while it iterates over it. */
const parts = new Set<unknown>();

/**
 * Runs each part of the zod 4 schemas once during the build. A schema compiles code on its first use, and every call
 * would otherwise repeat that work.
 */
export function warmSchemas(): void {
  const probe = new Proxy({}, { get: () => NaN }); // its fields reach neither default values nor refinements
  for (const part of parts) {
    // The size is limited because getters can create new schemas without end.
    if (typeof part !== "object" || part === null || parts.size > 20_000) continue;
    const zod = (part as { _zod?: { def: object; innerType?: object } })._zod;
    if (zod) void (part as Partial<Schema>)["~standard"]?.validate(probe);

    // Visit the members too, except for defaultValue, whose getter would create a value.
    const members: Record<string, unknown> = zod ? { def: zod.def, lazy: zod.innerType } : (part as never);
    for (const name of Object.keys(members)) if (name !== "defaultValue") parts.add(members[name]);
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

/** Returns the strings in a value, down to a depth. */
function stringsIn(value: unknown, depth: number): string[] {
  if (typeof value === "string") return [value];
  if (typeof value !== "object" || value === null || depth === 0) return [];
  return Object.values(value).flatMap((part) => stringsIn(part, depth - 1));
}

/** Reports whether a value contains `name` only in another spelling, which differs in case or in surrounding spaces. */
function respells(value: unknown, name: string): boolean {
  const plain = (text: string) => text.trim().toLowerCase();
  const strings = stringsIn(value, 3);
  return !strings.includes(name) && strings.some((text) => plain(text) === plain(name));
}

/**
 * Reports whether a validator's output names a partition other than that of the call. `field` is the value of the
 * partition's field in that output.
 */
function leavesHome(output: unknown, field: unknown): boolean {
  const [home] = unpack(procedureTx.key);
  // The validator has renamed or dropped the field, or has wrapped it in an instance of the program's own class.
  const moved = field === undefined || (typeof field === "object" && !(home instanceof Date));
  if (moved) return typeof home === "string" && respells(field ?? output, home);

  if (home instanceof Date) return +home !== +new Date(field as string);
  const uuid = (home as { uuid?: string } | undefined)?.uuid;
  return uuid ? uuid !== `${field}`.toLowerCase() : `${home}` !== `${field}`;
}

/** The definition of a schema in zod 3 or 4. */
interface ZodDefinition {
  type?: unknown;
  typeName?: string;
  coerce?: boolean;
  innerType?: object;
  in?: object;
  schema?: object;
}

/** Reports whether a schema of zod coerces null like any other value, as z.coerce.number() turns it into 0. */
function coercesNull(schema: { _zod?: { def: ZodDefinition }; _def?: ZodDefinition }): boolean {
  const definition = schema._zod?.def ?? schema._def;
  if (!definition || definition.type === "nullable" || definition.typeName === "ZodNullable") return false;
  const first = definition.innerType ?? definition.in ?? definition.schema;
  return first ? coercesNull(first) : definition.coerce === true;
}

/**
 * Returns a function that validates its argument, and passes the validator's output to f. `partition` is the option of
 * a confined function. The node has checked the caller's grant only for the partition in the original argument.
 */
export function validated(
  schema: Validator,
  f: (argument: never) => unknown,
  partition?: string,
): (argument: unknown) => unknown {
  // The schemas of some libraries are functions too.
  if (typeof schema === "function" && !("~standard" in schema))
    return (argument) => validated(schema(), f, partition)(argument);
  const standard = (schema as Schema)["~standard"];
  if (!standard)
    throw new TypeError(`the option "args" must be a Standard Schema, such as z.object({...}) of zod 3.24 or later`);
  if ("_zod" in schema) parts.add(schema);
  const path = partition ? partition.replace(/:\w+$/, "").split(".") : undefined;
  const coerces = coercesNull(schema as object);

  function proceed(argument: unknown, given: unknown, outcome = standard.validate(argument)): unknown {
    if (outcome instanceof Promise) return outcome.then((settled) => proceed(argument, given, settled));
    if (outcome.issues && argument === null) return proceed(undefined, given);
    if (outcome.issues) throw invalid(outcome.issues);

    const field = path && fieldAt(outcome.value, path);
    if (field !== given && leavesHome(outcome.value, field)) {
      throw invalid([{ path, message: "the validator has changed the partition that the caller named" }]);
    }
    return f(outcome.value as never);
  }

  // A caller without an argument sends null, which counts as missing unless the schema has a meaning for it. The
  // partition is read first, because a validator may modify the argument.
  return (argument: unknown): unknown =>
    proceed(argument === null && coerces ? undefined : argument, path && fieldAt(argument, path));
}
