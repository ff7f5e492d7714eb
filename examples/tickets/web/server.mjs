// Serves the seat map of one event: node web/server.mjs TENANT EVENT [PORT]
// Browsers talk only to this server, so they never see its token and cannot choose another tenant.
import { readFileSync } from "node:fs";
import { createServer } from "node:http";
import { FunctionError, Locus } from "@locuskv/client";

const [tenant = "acme", event = "hamlet", port = "8080"] = process.argv.slice(2);
const theatres = new Locus().app("theatres"); // reads LOCUS_URL and LOCUS_TOKEN
const page = readFileSync(new URL("index.html", import.meta.url));

const routes = {
  "GET /": (response) => response.writeHead(200, { "Content-Type": "text/html; charset=utf-8" }).end(page),

  // Each result of the view becomes a server-sent event. While a browser is slow, the subscription skips results.
  "GET /seats": async (response) => {
    const gone = new AbortController();
    response.on("close", () => gone.abort()).writeHead(200, { "Content-Type": "text/event-stream" });
    for await (const map of theatres.seatMap.subscribe({ tenant, event }, { signal: gone.signal })) {
      await new Promise((sent) => response.write(`data: ${JSON.stringify(map)}\n\n`, sent));
    }
  },

  // Unlike a POST, a PUT cannot come from another site's page.
  "PUT /seats": (_, query) => theatres.reserve({ tenant, event, seat: query.get("seat") ?? "", buyer: query.get("buyer")?.slice(0, 40) }),
};

const server = createServer(async (request, response) => {
  try {
    const url = new URL(request.url, "http://localhost");
    const route = routes[`${request.method} ${url.pathname}`] ?? (() => response.writeHead(404));
    await route(response, url.searchParams);
  } catch (error) {
    const refused = error instanceof FunctionError && error.functionCode > 0;
    if (!refused && !response.closed) console.error(error);
    if (!response.headersSent) response.writeHead(refused ? 409 : 502);
  }
  response.end();
});
server.listen(Number(port), "127.0.0.1", () => console.log(`http://127.0.0.1:${server.address().port}/`));
