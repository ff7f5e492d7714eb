// Checks TLS, aborts and exact numbers in Bun or Deno, which differ from Node.js there. Usage: node runtimes.js COMMAND...
// The current directory must have a self-signed cert.pem for 127.0.0.1, and its key.pem.

import assert from "node:assert/strict";
import { spawn } from "node:child_process";
import { once } from "node:events";
import { readFileSync } from "node:fs";
import https from "node:https";
import type { AddressInfo } from "node:net";
import { Locus, parseJSON, stringifyJSON } from "@locuskv/client";

const cert = readFileSync("cert.pem");
const tls = { ca: cert, cert, key: readFileSync("key.pem") };

/** Runs this file with a command, against a server that requires a client certificate. */
async function serve(command: string, args: string[]): Promise<void> {
  const server = https.createServer({ ...tls, requestCert: true }, ({ url = "" }, response) => {
    if (url.includes("watch")) response.write("event: start\ndata: {}\n\n");
    else if (!url.includes("silent")) response.end("value");
  });
  await once(server.listen(0, "127.0.0.1"), "listening");
  const env = { ...process.env, LOCUS_URL: `https://127.0.0.1:${(server.address() as AddressInfo).port}` };
  const child = spawn(command, [...args, process.argv[1]!], { env, stdio: "inherit", timeout: 60_000 });
  assert.deepEqual(await once(child, "exit"), [0, null]);
  server.close().closeAllConnections();
}

async function check(): Promise<void> {
  const exact = '{"a":"日本","n":9007199254740993,"b":"é😀","d":[1.123456789012345678,"語"]}';
  assert.equal(stringifyJSON(parseJSON(exact)), exact);

  const db = new Locus({ tls });
  const [keys, silent] = [db.keyspace(), db.keyspace("silent")];
  assert.equal(await keys.get("k"), "value");
  await assert.rejects(silent.get("k", { signal: AbortSignal.timeout(200) }), { code: "aborted" });
  await assert.rejects(silent.get("k", { timeout: 200 }), { code: "timeout" });
  const watch = await keys.watch();
  const next = watch[Symbol.asyncIterator]().next();
  await keys.get("k");
  await watch.close();
  assert.ok((await next).done);
  await db.close();
  process.exit(); // Deno 2.5 does not exit by itself after these aborts.
}

const [command, ...args] = process.argv.slice(2);
await (command ? serve(command, args) : check());
