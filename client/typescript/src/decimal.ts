/**
 * A JSON number that a `number` would round. It is written back with all its digits. In arithmetic it is the nearest
 * `number`, and `String(decimal)` is exact. It has the fields of the Decimal in `@locuskv/functions`.
 */
export class Decimal {
  /** JSON has no undefined, so this field tells a deep copy of a Decimal from a record that looks like one. */
  readonly $notJSON = undefined;

  private constructor(readonly $decimal: string) {}

  /** Returns a number that is written exactly as the text, such as "19.90". */
  static from(text: string): Decimal {
    if (!/^-?(0|[1-9]\d*)(\.\d+)?([eE][-+]?\d+)?$/.test(text)) throw new TypeError(`"${text}" is not a JSON number`);
    return new Decimal(text);
  }

  valueOf(): number {
    return Number(this.$decimal);
  }

  toString(): string {
    return this.$decimal;
  }

  toFixed(digits?: number): string {
    return this.valueOf().toFixed(digits);
  }

  toPrecision(digits?: number): string {
    return this.valueOf().toPrecision(digits);
  }

  toLocaleString(locales?: string | string[], options?: Intl.NumberFormatOptions): string {
    return this.valueOf().toLocaleString(locales, options);
  }

  /** Lets JSON.stringify keep all the digits. */
  toJSON(): unknown {
    return JSON.rawJSON(this.$decimal);
  }
}

/** @internal Also recognizes a copy that has lost its class, as one from structuredClone has. */
export function isDecimal(value: unknown): value is Pick<Decimal, "$decimal"> {
  return typeof value === "object" && value !== null && "$notJSON" in value && value.$notJSON === undefined;
}
