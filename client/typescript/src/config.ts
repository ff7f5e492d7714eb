import { readFileSync } from "node:fs";
import http from "node:http";
import https from "node:https";
import { createSecureContext } from "node:tls";
import { urlToHttpOptions } from "node:url";

/** The options of a client. Times are in milliseconds. */
export interface LocusOptions {
  /** The nodes, as an array or separated by commas. The default is LOCUS_URL, or else http://127.0.0.1:27400. */
  url?: string | readonly string[] | undefined;
  /** A user's token. The default is LOCUS_TOKEN. */
  token?: string | undefined;
  /** The contents of PEM files. The defaults are the files named by LOCUS_TLS_CA, LOCUS_TLS_CERT and LOCUS_TLS_KEY. */
  tls?: Partial<Record<"ca" | "cert" | "key", string | Uint8Array | undefined>> | undefined;
  /** The time for a call with all its retries, or for the next result of a scan. The default is 30,000. */
  timeout?: number | undefined;
  /** The time after which a silent node is left. It doubles after each round of the nodes. The default is 3,000. */
  attemptTimeout?: number | undefined;
  /** The longest silence before a watch reconnects. Usually `attemptTimeout` ends it first. The default is 40,000. */
  watchIdleTimeout?: number | undefined;
  /** How many requests are sent at once, apart from streams, waits and renewals. Others wait. The default is 256. */
  maxRequests?: number | undefined;
  /** Whether short requests share one WebSocket to each node, where that is possible. The default is true. */
  webSocket?: boolean | undefined;
}

/** @internal Whether the runtime is Node.js itself. */
export const isNode = !process.versions.bun && !process.versions.deno;

/** @internal A node with its pool of connections. Idle connections do not keep the process alive. */
export interface Endpoint {
  origin: string;
  basePath: string;
  target: http.RequestOptions & { agent: http.Agent };
  send: (options: http.RequestOptions) => http.ClientRequest;
}

/** @internal */
export function endpointsOf(options: LocusOptions): Endpoint[] {
  const given = options.url ?? (process.env.LOCUS_URL || "http://127.0.0.1:27400");
  const urls = typeof given === "string" ? given.split(",") : given;
  if (urls.length === 0) throw new TypeError("url must name at least one node");
  return urls.map((text) => {
    if (!/^\s*https?:\/\//i.test(text) || !URL.canParse(text)) {
      throw new TypeError(`"${text}" is not the URL of a node's HTTP API, such as http://127.0.0.1:27400`);
    }
    const url = new URL(text);
    if (url.username || url.password) throw new TypeError("a URL cannot have credentials; use the option token");
    const { protocol, hostname, port } = urlToHttpOptions(url);
    const { agent, send } = protocol === "https:" ? overTLS(options.tls) : overTCP();
    const basePath = url.pathname.replace(/\/$/, "");
    return { origin: url.origin, basePath, target: { protocol, hostname, port, agent }, send };
  });
}

function overTCP() {
  return { agent: new http.Agent({ keepAlive: true }), send: (options: http.RequestOptions) => http.request(options) };
}

function overTLS(tls: LocusOptions["tls"]) {
  const [ca, cert, key] = (["ca", "cert", "key"] as const).map((name) => {
    const file = process.env[`LOCUS_TLS_${name.toUpperCase()}`];
    const pem = tls?.[name] !== undefined ? Buffer.from(tls[name]) : file ? readFileSync(file) : undefined;
    if (pem && !pem.includes("-----BEGIN")) throw new TypeError(`tls.${name} must be the contents of a PEM file`);
    return pem;
  });
  if (!cert !== !key) throw new TypeError("tls.cert and tls.key must be given together");
  // Bun and Deno may ignore the agent's secureContext. In Node.js, these options would slow down each request.
  const pems = isNode ? {} : { ca, cert, key };
  const agent = new https.Agent({ keepAlive: true, secureContext: createSecureContext({ ca, cert, key }) });
  return { agent, send: (options: http.RequestOptions) => https.request(Object.assign(options, pems)) };
}
