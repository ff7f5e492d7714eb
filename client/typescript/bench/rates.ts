// Compares the client's rates with those of bare requests by node:http, on the first node of LOCUS_URL. The node must
// run with --insecure. The program takes about 40 s, and uses a keyspace of its own, which it drops at the end.

import { randomUUID } from "node:crypto";
import http from "node:http";
import { Locus } from "@locuskv/client";

type Operation = (key: string) => Promise<unknown>;

const rounds = 12;
const roundTime = 300;
const value = "v".repeat(100);
const url = new URL((process.env.LOCUS_URL || "http://127.0.0.1:27400").split(",")[0]!);
const keyspace = new Locus(url.href).keyspace(`bench-${randomUUID()}`);
const { hostname, port } = url;
const agent = new http.Agent({ keepAlive: true });

function bare(method: string, key: string, body?: string, headers?: Record<string, string>): Promise<string> {
  return new Promise((resolve, reject) => {
    const path = `/v1/kv/${keyspace.name}?key=${key}`;
    const request = http.request({ hostname, port, agent, method, path, headers }, (response) => {
      let text = "";
      response.on("data", (chunk) => (text += chunk)).on("error", reject);
      response.on("end", () => (response.statusCode! < 300 ? resolve(text) : reject(new Error(text))));
    });
    request.on("error", reject).end(body);
  });
}

/** Returns the operations per second of one round. Each caller has its own key. */
async function rate(operation: Operation, callers: number): Promise<number> {
  const began = performance.now();
  let count = 0;
  const call = async (_: unknown, caller: number) => {
    for (; performance.now() < began + roundTime; count++) await operation(`k${caller}`);
  };
  await Promise.all(Array.from({ length: callers }, call));
  return (1000 * count) / (performance.now() - began);
}

function median(values: number[]): number {
  const sorted = values.toSorted((a, b) => a - b);
  return (sorted[(sorted.length - 1) >> 1]! + sorted[sorted.length >> 1]!) / 2;
}

/** Prints the median rates, and the median of the rounds' ratios. The order of the variants rotates. */
async function compare(callers: number, client: Operation, baselines: Record<string, Operation>): Promise<void> {
  const variants = Object.entries({ client, ...baselines }).map(([name, run]) => ({ name, run, rates: [] as number[] }));
  for (let round = 0; round <= rounds; round++) {
    for (let i = 0; i < variants.length; i++) {
      const { run, rates } = variants[(round + i) % variants.length]!;
      const measured = await rate(run, callers);
      if (round > 0) rates.push(measured); // The first round warms up.
    }
  }
  const own = variants[0]!.rates;
  for (const { name, rates } of variants.slice(1)) {
    const ratio = median(rates.map((each, i) => own[i]! / each));
    print(name, String(callers), median(own).toFixed(0), median(rates).toFixed(0), ratio.toFixed(2));
  }
}

function print(name: string, ...cells: string[]): void {
  console.log(name.padEnd(28) + cells.map((cell) => cell.padStart(10)).join(""));
}

await keyspace.create();
try {
  print("bare request", "callers", "client/s", "bare/s", "ratio");
  for (const callers of [32, 1]) {
    await compare(callers, (key) => keyspace.put(key, value), {
      "put with Idempotency-Key": (key) => bare("PUT", key, value, { "idempotency-key": randomUUID() }),
      "put without": (key) => bare("PUT", key, value),
    });
    await compare(callers, (key) => keyspace.get(key), { get: (key) => bare("GET", key) });
  }
} finally {
  await keyspace.drop();
}
