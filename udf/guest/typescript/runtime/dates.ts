// Outside the ISO format, the engine guesses what each number in a date means, and can mistake an offset for the time
// or the year. So the engine parses only ISO dates, which it reads as Node.js does. This file parses the other common
// forms, and any remaining text is an invalid date.

const EngineDate = Date;
const engineParse = Date.parse;

const iso =
  /^(\d{4}|[+-]\d{6})(-(0[1-9]|1[0-2])(-(0[1-9]|[12]\d|3[01]))?)?(T\d\d:\d\d(:\d\d(\.\d+)?)?(Z|[+-]\d\d:?\d\d)?)?$/;
const weekdayOrComment = /^(MON|TUE|WED|THU|FRI|SAT|SUN)[A-Z]*|\(.*\)$/g;
const timeOfDay = / (\d\d?):(\d\d)(?::(\d\d)(\.\d+)?)?(?![\d:])(?: ([AP])M)?/;
const timeZone = / \+0000 UTC|(?:GMT|UTC?)? ?([+-])(\d\d?):?(\d\d)?\b|\b([ECMP])([SD])T\b|\b(?:GMT|UTC?|Z)\b/;
const months = "JAN FEB MAR APR MAY JUN JUL AUG SEP OCT NOV DEC".split(" ");
const days = [
  /^(?<year>[1-9]\d{3})[-/. ](?<month>\d\d?|[A-Z]+)(?:[-/. ](?<day>\d\d?))?$/,
  /^(?<month>\d\d?|[A-Z]+\.?)[-/ ](?<day>\d\d?)[-/ ](?<year>[1-9]\d{3}|\d\d)$/,
  /^(?<day>\d\d?)[-/ ](?<month>[A-Z]+)[-/ ](?<year>[1-9]\d{3}|\d\d)$/,
  /^(?<month>[A-Z]+) (?<year>[1-9]\d{3})$/,
];

function parseDay(text: string): number {
  for (const form of days) {
    const { year, month = "", day = "1" } = form.exec(text)?.groups ?? {};
    const number = +month || months.indexOf(month.slice(0, 3)) + 1;
    if (!year || number < 1 || number > 12 || +day < 1 || +day > 31) continue;
    return EngineDate.UTC(+year < 50 ? +year + 2000 : +year, number - 1, +day);
  }
  return NaN;
}

function parseTime([, hour = "", minute = "", second = "0", fraction = "", half]: string[]): number {
  if (+hour > (half ? 12 : 23) || +minute > 59 || +second > 59) return NaN;
  const hours = half ? (+hour % 12) + (half === "P" ? 12 : 0) : +hour;
  return ((hours * 60 + +minute) * 60 + +second) * 1000 + +fraction.padEnd(4, "0").slice(1, 4);
}

/** Returns the offset from UTC for a match of timeZone. The named zones are those of RFC 2822, from EST to PDT. */
function offsetMinutes([, sign, hours = "0", minutes = "0", region, season]: string[]): number {
  if (region) return -60 * ("ECMP".indexOf(region) + (season === "S" ? 5 : 4));
  return (sign === "-" ? -1 : 1) * (+hours * 60 + +minutes);
}

function parse(value: string): number {
  let text = "" + value;
  // A space may stand for the "T", except if the year begins with 0: Node.js reads "0001-01-01 00:00" as a day in 2001.
  const strict = text[0] === "0" ? text : text.replace(" ", "T");
  if (iso.test(strict)) return engineParse(strict);
  text = text.toUpperCase();
  if (iso.test(text)) return engineParse(text);

  // In any other form, find the time of day and the zone after it. The remaining text is the day.
  text = text.trim().replace(weekdayOrComment, "").replace(/[\s,]+/g, " ").trim();
  const time = timeOfDay.exec(text);
  if (!time) return parseDay(text.replace(/ (GMT|UTC)$/, ""));
  const after = text.slice(time.index + time[0].length); // the zone and, in some formats, the year
  const zone = timeZone.exec(after) ?? [""];
  const day = `${text.slice(0, time.index)} ${after.replace(zone[0], " ").trim()}`.trim();
  return parseDay(day) + parseTime(time) - 60_000 * offsetMinutes(zone);
}

export function installDate(now: () => number): void {
  function Date(...values: (string | number)[]): unknown {
    if (!new.target) return EngineDate();
    if (values.length > 1) return Reflect.construct(EngineDate, values, new.target);
    const time = values.length === 0 ? now() : typeof values[0] === "string" ? parse(values[0]) : values[0]!;
    return new.target === Date ? new EngineDate(time) : Reflect.construct(EngineDate, [time], new.target);
  }
  EngineDate.parse = parse;
  EngineDate.prototype.constructor = Date;
  Object.assign(globalThis, { Date: Object.defineProperties(Date, Object.getOwnPropertyDescriptors(EngineDate)) });
}
