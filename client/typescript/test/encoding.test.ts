import assert from "node:assert/strict";
import { test } from "node:test";
import { Decimal, type Element, Float, pack, parseJSON, stringifyJSON, unpack, UUID } from "@locuskv/client";

test("tuples have the specified encoding", () => {
  const cases: [Element, string][] = [
    [null, "01"],
    [false, "02"],
    [true, "03"],
    [-(2n ** 63n), "107fffffffffffffff"],
    [-256, "16feff"],
    [-1, "17fe"],
    [0, "18"],
    [255, "19ff"],
    [2n ** 64n - 1n, "20ffffffffffffffff"],
    [NaN, "280000000000000000"],
    [-1.5, "284007ffffffffffff"],
    [new Float(1), "28bff0000000000000"],
    [new Date(-1), "307fffffffffffffff3b8b87c0"],
    [new UUID("023E4567-e89b-12d3-a456-426614174000"), "38023e4567e89b12d3a456426614174000"],
    [Buffer.of(0, 1, 255), "4000ff01ff0001"],
    ["é\0", "41c3a900ff0001"],
  ];
  for (const [element, hex] of cases) assert.equal(Buffer.from(pack([element])).toString("hex"), hex);
  const tuple = cases.map(([element]) => element);
  assert.deepEqual(unpack(pack(tuple)), tuple);
});

test("tuples refuse what they cannot represent", () => {
  for (const element of [2 ** 53, 2n ** 64n, "\ud800", new Date(NaN), undefined, [1]]) {
    assert.throws(() => pack([element as Element]), /rounded|64 bits|surrogate|cannot contain/);
  }
  for (const hex of ["00", "19", "1900", "2880", "4161", "4100020001", "308000000000000000"]) {
    assert.throws(() => unpack(Buffer.from(hex, "hex")), /not a tuple/, hex);
  }
});

test("JSON changes no number", () => {
  const numbers = "9007199254740993,-9007199254740992,9007199254740991,1e+20,0.1234567890123456";
  const text = String.raw`[${numbers},"\" 9007199254740993\\"]`;
  const values = [2n ** 53n + 1n, -(2n ** 53n), 2 ** 53 - 1, 1e20, 0.1234567890123456, '" 9007199254740993\\'];
  assert.deepEqual(parseJSON(text), values);
  assert.equal(stringifyJSON(values), text);
  assert.throws(() => stringifyJSON({ total: NaN }), /NaN cannot be written/);
  assert.throws(() => stringifyJSON({ due: new Date("x") }), /invalid Date/);
  assert.equal(stringifyJSON(new Map([["a", new Set([1n])]])), '{"a":[1]}');
});

test("a number that would be rounded keeps its digits in copies, and computes as a number", () => {
  for (const digits of ["1.123456789012345678", "-90071992547409.93", "9007199254740993.0", "1e400", "1E-400"]) {
    const text = `{"city":"東京","n":${digits},"text":"a ${digits}"}`;
    const row = parseJSON<{ n: number }>(text);
    for (const copy of [row, { ...row }, structuredClone(row)]) assert.equal(stringifyJSON(copy), text);
    assert.equal(String(parseJSON(digits)), digits);
    assert.equal(row.n + 1, Number(digits) + 1);
    assert.equal(row.n.toFixed(2), Number(digits).toFixed(2));
  }
  const ordinary = '[0.30000000000000004,19.900000000000000000,1.0E+300,0.000000000000000000,{"$decimal":"1","$notJSON":null}]';
  assert.deepEqual(parseJSON(ordinary), JSON.parse(ordinary));
  assert.deepEqual(JSON.parse(stringifyJSON(parseJSON(ordinary))), JSON.parse(ordinary));
  assert.equal(stringifyJSON([Decimal.from("19.90")]), "[19.90]");
  assert.throws(() => Decimal.from("1,5"), /not a JSON number/);
});
