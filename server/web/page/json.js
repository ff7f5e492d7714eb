// JSON is divided and indented as text, because JSON.parse rounds integers above 2^53 and drops repeated names.

/** @param {string} json valid JSON */
const tokensOf = (json) => json.match(/"[^"\\]*(?:\\.[^"\\]*)*"|[[\]{},:]|[^\s"[\]{},:]+/g) ?? [];

/** @param {string | undefined} token */
const opens = (token) => token === "[" || token === "{";

/** @param {string | undefined} token */
const closes = (token) => token === "]" || token === "}";

/**
 * elementsOf returns the JSON of each element of an array, or of each name and each value of an object, in turn.
 * @param {string} json
 */
export function elementsOf(json) {
  const elements = [""];
  let depth = 0;
  for (const token of tokensOf(json).slice(1, -1)) {
    depth += Number(opens(token)) - Number(closes(token));
    if (depth === 0 && (token === "," || token === ":")) elements.push("");
    else elements[elements.length - 1] += token;
  }
  return elements[0] === "" ? [] : elements;
}

/**
 * memberOf returns the JSON of an object's member, or "null" if it has none of that name.
 * @type {(json: string, name: string) => string}
 */
export function memberOf(json, name) {
  const elements = elementsOf(json);
  const at = elements.findIndex((e, i) => i % 2 === 0 && e === JSON.stringify(name));
  return at < 0 ? "null" : elements[at + 1];
}

/**
 * indented returns a JSON object or array with one element in each line, or null if the text is neither.
 * @param {string} text
 */
export function indented(text) {
  try {
    if (!(JSON.parse(text) instanceof Object)) return null;
  } catch {
    return null;
  }
  let depth = 0;
  const line = () => `\n${"  ".repeat(Math.min(depth, 16))}`; // bounded, or deep nesting would take quadratic space
  return tokensOf(text).map((token, i, tokens) => {
    depth += Number(opens(token)) - Number(closes(token));
    if (opens(token)) return closes(tokens[i + 1]) ? token : token + line();
    if (closes(token)) return opens(tokens[i - 1]) ? token : line() + token;
    return token === "," ? token + line() : token === ":" ? ": " : token;
  }).join("");
}
