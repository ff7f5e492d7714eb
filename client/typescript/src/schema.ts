import { jsonOf, type Transport } from "./transport.js";
import { type Fields, type RequestOptions, segment } from "./wire.js";

/** How long the types of a table's fields are used, in milliseconds. A deploy can change them. */
const maxAge = 10_000;

/** The fields of a table. A client imports only an app's types, so it asks the cluster which are times or bytes. */
export class Schema {
  static readonly #ofClients = new WeakMap<Transport, Map<string, Schema>>();

  readonly #describe: (options: RequestOptions) => Promise<{ fields?: string[] }>;
  #conversions: [name: string, convert: (text: string) => unknown][] = [];
  /** The declared fields, and the others that rows have had since the last description. */
  #known = new Set<string>();
  #expires = 0;

  private constructor(transport: Transport, table: string) {
    const path = `/v1/tables/${segment(table)}`;
    this.#describe = async (options) => jsonOf((await transport.send({ method: "GET", path }, options)).body);
  }

  /** @internal Returns the schema that all handles of a table share. */
  static of(transport: Transport, table: string): Schema {
    const all = Schema.#ofClients.get(transport) ?? new Map<string, Schema>();
    const schema = all.get(table) ?? new Schema(transport, table);
    Schema.#ofClients.set(transport, all.set(table, schema));
    return schema;
  }

  /** Converts rows in place, and skips nulls. A value of another type, from before a migration, stays as it is. */
  async revive(results: unknown[], { signal, timeout }: RequestOptions): Promise<void> {
    const rows = results.filter((row) => row !== null) as Fields[];
    const unknown = rows.flatMap((row) => Object.keys(row).filter((name) => !this.#known.has(name)));
    const expired = performance.now() > this.#expires;
    if (unknown.length > 0 || expired) {
      const { fields = [] } = await this.#describe({ signal, timeout });
      this.#learn(fields, expired ? unknown : [...unknown, ...this.#known]);
    }

    for (const [name, convert] of this.#conversions) {
      const revived = (value: unknown) => (typeof value === "string" ? convert(value) : value);
      for (const row of rows) {
        const value = row[name];
        if (value !== undefined) row[name] = Array.isArray(value) ? value.map(revived) : revived(value);
      }
    }
  }

  #learn(fields: string[], seen: string[]): void {
    this.#expires = performance.now() + maxAge;
    this.#known = new Set(seen);
    this.#conversions = [];
    for (const field of fields) {
      const [, name = "", type] = /^(.*):(\w+)/.exec(field) ?? [];
      this.#known.add(name);
      if (type === "time") this.#conversions.push([name, dateOf]);
      if (type === "bytes") this.#conversions.push([name, bytesOf]);
    }
  }
}

/** A Date has only milliseconds, so it is written as its stored text until it is changed. */
function dateOf(text: string): Date | string {
  const date = new Date(text);
  const time = date.getTime();
  if (text[10] !== "T" || Number.isNaN(time)) return text;
  const toJSON = () => (date.getTime() === time ? text : new Date(date).toJSON());
  return Object.defineProperty(date, "toJSON", { value: toJSON });
}

function bytesOf(text: string): Uint8Array | string {
  const bytes = Buffer.from(text, "base64");
  return bytes.toString("base64") === text ? new Uint8Array(bytes) : text;
}
