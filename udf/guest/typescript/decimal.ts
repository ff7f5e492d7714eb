import { rawJSON } from "./host.js";

/**
 * A JSON number with more digits than a `number` can hold. It is written back with all of them. In arithmetic it is
 * the nearest `number`, and `String(decimal)` is exact.
 */
export class Decimal {
  /** Whether the current call has had a Decimal. If it has not, no value needs to be searched for one. */
  static used = false;

  /** The adapter writes this text. */
  readonly $decimal: string;
  /** JSON has no undefined, so this field tells a copy of a Decimal from a record that looks like one. */
  readonly $notJSON = undefined;

  protected constructor(text: string) {
    this.$decimal = text;
    Decimal.used = true;
  }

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

  toJSON(): unknown {
    return rawJSON(this.$decimal);
  }
}
