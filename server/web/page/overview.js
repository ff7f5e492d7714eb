// The overview: the cluster's figures, nodes, ranges, functions and jobs.

import { $, figure, h, meter, onButton, show, table, term, userText } from "./dom.js";
import { requestsNow } from "./graphs.js";
import { RangeMap, differing, fewReplicas, hottest, served, unserved } from "./map.js";
import { bytes, clockOffset, count, duration, plural, rate, storeName, sum } from "./text.js";

/** @typedef {import("./state.js").Keyspace} Keyspace */
/** @typedef {import("./state.js").Member} Member */
/** @typedef {import("./dom.js").Content} Content */

/** @type {import("./state.js").ClusterState} what is shown */
let cluster;
let node = 0; // the store whose ranges stand out on the map; 0: none
/** @type {{keyspace: string, id: number} | null} */
let selected = null;
/** @type {Record<string, boolean>} lists that are shown whole */
const all = { hot: false, functions: false, jobs: false, keyspaces: false };
/** @type {Map<string, RangeMap>} by the name of the keyspace */
const maps = new Map();
/** @type {Map<string, number>} the place of each keyspace on the map */
let places = new Map();

/** @param {import("./state.js").ClusterState} next */
export function renderOverview(next) {
  cluster = next;
  renderFigures();
  renderSteps();
  renderNodes();
  show($("placement"), h("h2", {}, "Placement"), h("dl", {},
    term("survives", cluster.survives.map((line) => h("div", {}, line))),
    cluster.moves && term("moves", cluster.moves.map((line) => h("div", {}, line)))));
  renderMap();
  renderHot();
  renderFunctions();
  renderJobs();
}

/**
 * busiestFirst orders users' keyspaces by their requests and then by their size. The cluster's own come last.
 * @type {(a: Keyspace, b: Keyspace) => number}
 */
export const busiestFirst = (a, b) =>
  Number(a.own) - Number(b.own) || Number(!a.name) - Number(!b.name) || b.load - a.load || b.size - a.size || (a.name < b.name ? -1 : 1);

/**
 * rangesIn counts the ranges of some keyspaces, without the parts of which no range is known.
 * @param {Keyspace[]} list
 */
const rangesIn = (list) => sum(list.map((k) => k.id.filter(Boolean).length));

const totalLoad = () => sum(cluster.keyspaces.map((k) => k.load));

// The load of ranges is in operations: a request that writes many records, as those of an import do, counts once for each.
export function renderFigures() {
  if (!cluster) return; // the graphs have arrived first
  const up = cluster.nodes.filter((n) => n.state === "up").length;
  const others = cluster.nodes.length - up;
  const users = cluster.keyspaces.filter((k) => !k.own);
  show($("figures"),
    figure("Nodes", count(up), others ? `up, ${others} not` : "up"),
    figure("Ranges", count(cluster.ranges), plural(users.length, "keyspace")),
    figure("Data", bytes(sum(users.map((k) => k.size))), plural(sum(users.flatMap((k) => k.records)), "record")),
    figure("Requests", requestsNow(), rate(totalLoad()).replace("/s", " operations/s")));
}

// renderSteps helps in a cluster that has nothing to show yet.
function renderSteps() {
  const used = cluster.functions.length > 0 || cluster.keyspaces.some((k) => !k.own && sum(k.records) > 0);
  const address = cluster.nodes.find((n) => n.store === cluster.store)?.address ?? "";
  const other = address.endsWith(":7400") ? "" : ` --addr ${address}`;
  const alone = cluster.nodes.length === 1 && location.protocol === "http:"; // with TLS a new node needs a certificate first
  show($("steps"), ...(used ? [] : [
    h("h2", {}, "First steps"),
    h("p", {}, "There is no data yet. Write a record, and read it:"),
    h("pre", {}, `locus${other} put greeting hello\nlocus${other} get greeting`),
    alone && h("p", {}, "Start another node, and a third one in the same way:"),
    alone && h("pre", {}, `locus start --insecure --data n2 --listen 127.0.0.1:7401 --join ${address}`),
  ]));
}

/**
 * pageOf returns the address of the page of a node, if a browser that reaches this one reaches that one too.
 * @param {Member} n
 */
export function pageOf(n) {
  /** @param {string} host */
  const loopback = (host) => /^(127\.|localhost|\[::1\])/.test(host);
  if (!n.http || loopback(n.http) !== loopback(location.host)) return null;
  return `${location.protocol}//${n.http}/`;
}

function renderNodes() {
  // The numbers come from the ranges of the map, and not from the nodes' heartbeats, so that they add up to its total.
  const tallies = new Map(cluster.nodes.map((n) => [n.store, { load: 0, leases: 0, replicas: 0 }]));
  /** @param {number} store */
  const tallyOf = (store) => tallies.get(store) ?? { load: 0, leases: 0, replicas: 0 };
  for (const k of cluster.keyspaces) {
    k.leader.forEach((store, i) => {
      tallyOf(store).load += k.requests[i];
      tallyOf(store).leases++;
      for (const r of cluster.placements[k.placed[i]] ?? []) tallyOf(r.store).replicas++;
    });
  }
  const most = Math.max(1, ...[...tallies.values()].map((t) => t.load)), mostLeases = Math.max(1, ...[...tallies.values()].map((t) => t.leases));
  show($("nodes"), h("h2", {}, "Nodes"), cluster.nodes.length > 0 && table("nodes", cluster.nodes.map((n) => {
    const known = n.state === "up", { load, leases, replicas } = tallyOf(n.store), full = 1 - n.available / n.capacity;
    const page = n.store !== cluster.store && known && pageOf(n);
    return {
      key: `node ${n.store}`, class: known ? "" : "off",
      cells: [
        { label: "node", class: "name", of: [h("button", { "data-node": n.store, "data-key": `show ${n.store}`, "aria-pressed": String(node === n.store), title: "Show its ranges on the map" }, storeName(n.store)), " ", stateOf(n)] },
        { label: "operations", class: "number", of: known ? meter(load / most, rate(load)) : "–" },
        { label: "leases", class: "number", of: known ? meter(leases / mostLeases, count(leases)) : "–" },
        { label: "replicas", class: "number", of: count(replicas) },
        { label: "disk", class: "number", of: known && n.capacity ? meter(full, `${bytes(n.available)} free`, n.full && h("em", {}, " nearly full")) : "–" },
        { label: "data", class: "number", of: known ? h("span", { title: `${bytes(n.used)} on disk` }, bytes(n.data || n.used)) : "–" },
        { label: "clock", class: "number", of: known ? [clockOffset(n.clock), n.clock_off && h("em", {}, " off")] : "–" },
        { label: "replica checks", class: "row", of: known && n.checks ? checksOf(n.checks) : "–" },
        { label: "address", class: "row", of: h("span", {}, userText(n.address), n.region && `, region ${n.region}`, n.zone && `, zone ${n.zone}`, page && [" ", h("a", { href: page, rel: "noreferrer", "aria-label": `page of ${storeName(n.store)}` }, "page")]) },
        { label: "version", class: "row", of: userText(n.version || "–") },
      ],
    };
  })));
}

/**
 * checksOf says what the comparisons of replicas have found. A range that has not had its turn yet is no finding.
 * @param {import("./state.js").Checks} c
 */
function checksOf(c) {
  const found = [c.unclear.length > 0 && `${count(c.unclear.length)} unclear`, c.damaged.length > 0 && `${count(c.damaged.length)} damaged here`].filter(Boolean);
  const title = `Of the ranges that it leads, ${count(c.equal)} had equal replicas when they were last compared, and ${count(c.unchecked)} have not been compared yet.`;
  return h(found.length > 0 ? "em" : "span", { title }, found.join(", ") || (c.equal > 0 ? "no differences" : "none yet"));
}

/**
 * stateOf has a sign and a word for the state of a node.
 * @param {Member} n
 */
function stateOf(n) {
  const silent = n.unheard ? "" : ` for ${duration(n.heartbeat)}`;
  if (n.state === "up" && (n.leaving || n.draining)) return h("em", {}, n.leaving ? "◐ leaving" : "◐ draining");
  return { up: h("span", { class: "up" }, "● up"), suspect: h("em", {}, `◐ silent${silent}`), dead: h("em", {}, `✕ dead${silent}`) }[n.state] ?? n.state;
}

function renderMap() {
  if (!cluster.keyspaces.some((k) => k.name === selected?.keyspace && k.id.includes(selected.id))) selected = null; // merged or dropped
  const sorted = cluster.keyspaces.toSorted(busiestFirst);
  // While the user looks at a range, its keyspace does not move.
  if (selected) sorted.sort((a, b) => (places.get(a.name) ?? places.size) - (places.get(b.name) ?? places.size));
  places = new Map(sorted.map((k, i) => [k.name, i]));
  const many = 12, users = sorted.filter((k) => !k.own);
  const left = all.keyspaces ? [] : users.slice(many).filter((k) => k.name !== selected?.keyspace && k.state.every((s) => s === served));
  const leftOut = new Set(left), list = sorted.filter((k) => !leftOut.has(k));
  $("ranges").hidden = false;
  for (const [key, map] of maps) {
    if (!list.some((k) => k.name === key)) {
      map.element.remove();
      maps.delete(key);
    }
  }
  list.forEach((k, i) => {
    const map = maps.get(k.name) ?? new RangeMap(k, (at) => select(k.name, at));
    maps.set(k.name, map);
    if ($("map").children[i] !== map.element) $("map").insertBefore(map.element, $("map").children[i] ?? null);
    const at = selected?.keyspace === k.name ? k.id.indexOf(selected.id) : -1;
    const placed = cluster.placements.map((replicas) => replicas.some((r) => r.store === node));
    map.update(k, at, node, (i) => k.leader[i] === node || (k.leader[i] === 0 && placed[k.placed[i]]));
    show(map.head, h("h3", {}, userText(k.title)), h("span", {},
      [plural(rangesIn([k]), "range"), bytes(k.size) + (k.quota ? ` of a quota of ${bytes(k.quota)}` : ""), k.load && rate(k.load), k.hash && "by hash"].filter(Boolean).join(" · "),
      trouble(k, at, unserved, "without a leaseholder"), trouble(k, at, differing, "whose replicas differ"), trouble(k, at, fewReplicas, "with too few replicas")));
    show(map.details, ...(map.selected < 0 ? [] : details(k, map.selected)));
  });
  show($("left-out"), left.length > 0 && `Not shown: ${plural(rangesIn(left), "range")} in the least busy keyspaces. `,
    users.length > many && more("keyspaces", `all ${plural(users.length, "keyspace")}`));
  renderLegend(list);
}

/**
 * trouble is a button that shows the next range in a state, behind the one at an index. It is nothing if there is none.
 * @type {(k: Keyspace, at: number, state: number, text: string) => Content}
 */
function trouble(k, at, state, text) {
  const n = k.state.filter((s) => s === state).length;
  const next = k.state.indexOf(state, at + 1);
  return n > 0 && [" ", h("button", {
    class: "trouble", "data-range": next < 0 ? k.state.indexOf(state) : next, "data-keyspace": k.name, "data-key": `${state} of ${k.name}`,
  }, `${count(n)} ${text}`)];
}

/** @param {Keyspace[]} list */
function renderLegend(list) {
  /** @param {number} state */
  const has = (state) => list.some((k) => k.state.includes(state));
  show($("legend"),
    node !== 0 && h("span", {}, `led by ${storeName(node)} `, h("button", { "data-node": node, "data-key": "show none" }, "show all")),
    has(unserved) && h("span", {}, h("i", { class: "unserved" }), "no leaseholder"),
    has(differing) && h("span", {}, h("i", { class: "differing" }), "replicas differ"),
    has(fewReplicas) && h("span", {}, h("i", { class: "few" }), "too few replicas"),
    h("span", {}, "wider: more data"),
    h("span", {}, "operations/s 0", h("i", { class: "heat" }), `${count(hottest)}+`));
}

/**
 * select shows the details of a range of a keyspace, by its place there; -1: of none.
 * @type {(keyspace: string, at: number) => void}
 */
function select(keyspace, at) {
  const k = cluster.keyspaces.find((k) => k.name === keyspace);
  selected = !k || at < 0 ? null : { keyspace, id: k.id[at] };
  renderMap();
}

/** @type {(k: Keyspace, at: number) => Content[]} */
function details(k, at) {
  const replicas = (cluster.placements[k.placed[at]] ?? []).map((r) => {
    const n = cluster.nodes.find((n) => n.store === r.store);
    return [storeName(r.store), r.store === k.leader[at] && "leads", r.role, n?.checks?.damaged.includes(k.id[at]) && "damaged", n && n.state !== "up" && n.state].filter(Boolean).join(" ");
  });
  /** @type {(label: string, sign: string, to: number) => Content} */
  const step = (label, sign, to) => h("button", { "data-range": to, "data-keyspace": k.name, "data-key": label, "aria-label": label, disabled: to < 0 || to >= k.id.length }, sign);
  return [
    h("div", { class: "title" }, h("h4", {}, k.id[at] ? `Range ${k.id[at]}` : "No range is known here"),
      h("span", { class: "buttons" }, step("previous range", "‹", at - 1), step("next range", "›", at + 1),
        h("button", { "data-range": -1, "data-keyspace": k.name, "data-key": "close", "aria-label": "close" }, "×"))),
    h("dl", {},
      k.name && [
        term("from", k.start[at] ? h("code", {}, userText(k.start[at])) : "the start of the keyspace"),
        term("to", k.start[at + 1] ? h("code", {}, userText(k.start[at + 1])) : "the end of the keyspace"),
      ],
      k.id[at] > 0 && [
        term("size", `${bytes(k.bytes[at])}, ${plural(k.records[at], "record")}`),
        term("operations", rate(k.requests[at])),
        term("replicas", replicas.join(", "), k.state[at] === fewReplicas && h("em", {}, " too few"), k.state[at] === unserved && h("em", {}, " none leads"),
          k.state[at] === differing && h("em", {}, " they differ")),
      ]),
  ];
}

function renderHot() {
  const hot = cluster.keyspaces.flatMap((k) => k.id.map((id, i) => ({ k, i, id, load: k.requests[i] }))).filter((r) => r.load > 0).toSorted((a, b) => b.load - a.load).slice(0, 50);
  const total = totalLoad();
  show($("hot"), ...(hot.length === 0 ? [] : [
    h("div", { class: "title" }, h("h2", {}, "Hottest ranges"), hot.length > 8 && more("hot", `top ${hot.length}`)),
    table("hottest ranges", hot.slice(0, all.hot ? 50 : 8).map((r) => ({
      key: `hot ${r.id}`,
      cells: [
        { label: "range", of: h("button", { "data-range": r.i, "data-keyspace": r.k.name, "data-key": `range ${r.id}`, "data-go": true }, String(r.id)) },
        { label: "keyspace", class: "more", of: userText(r.k.title) },
        { label: "from", of: r.k.start[r.i] ? h("code", {}, userText(r.k.start[r.i])) : "the start" },
        { label: "leader", class: "more", of: r.k.leader[r.i] ? storeName(r.k.leader[r.i]) : "none" },
        { label: "operations", class: "number", of: meter(r.load / hot[0].load, rate(r.load)) },
        { label: "share", class: "number more", of: r.load < total / 100 ? "<1%" : `${Math.round((100 * r.load) / total)}%` },
      ],
    })), "compact"),
  ]));
}

function renderFunctions() {
  const list = cluster.functions, most = Math.max(1e-9, ...list.map((f) => f.seconds));
  show($("functions"), ...(list.length === 0 ? [] : [
    h("div", { class: "title" }, h("h2", {}, "Functions"), list.length > 8 && more("functions", `all ${count(list.length)}`)),
    table("functions", list.slice(0, all.functions ? list.length : 8).map((f) => {
      const failed = sum(Object.values(f.failures ?? {}));
      return {
        key: `function ${f.version} ${f.name}`, class: f.active ? "" : "off",
        cells: [
          { label: "function", of: [userText(f.name), f.version > 0 && h("small", {}, ` v${f.version}`)] },
          { label: "calls", class: "number", of: count(f.calls) },
          { label: "now", class: "number more", of: f.rate ? rate(f.rate) : "–" },
          { label: "each", class: "number", of: f.calls ? duration(f.seconds / f.calls) : "–" },
          { label: "time", class: "number more", of: meter(f.seconds / most, duration(f.seconds)) },
          { label: "failed", class: "number", of: failed ? h("em", { title: Object.entries(f.failures ?? {}).map(([kind, n]) => `${n} ${kind}`).join(", ") }, count(failed)) : "0" },
        ],
      };
    }), "compact"),
    h("p", { class: "hint" }, "Since the nodes started. ", cluster.silent.length > 0 && `Without those of ${cluster.silent.map(storeName).join(", ")}, which did not answer.`),
  ]));
}

function renderJobs() {
  const list = cluster.jobs, shown = list.slice(0, all.jobs ? list.length : 8);
  show($("jobs"), ...(list.length === 0 ? [] : [
    h("div", { class: "title" }, h("h2", {}, "Jobs"), list.length > 8 && more("jobs", `all ${count(list.length)}`)),
    table("jobs", shown.map((j) => ({
      key: `job ${j.id}`, class: j.ended ? "off" : "",
      cells: [
        { label: "job", of: userText(j.id) },
        { label: "owner", class: "more", of: userText(j.owner) },
        { label: "keyspace", class: "more", of: userText(j.keyspace) },
        { label: "work", class: "more", of: userText(j.work) },
        { label: "state", of: j.trouble ? h("em", {}, j.state) : j.state },
        { label: "visited", class: "number", of: j.total ? meter(j.visited / j.total, count(j.visited)) : count(j.visited) },
        { label: "changed", class: "number more", of: count(j.changed) },
        { label: "skipped", class: "number more", of: j.skipped ? h("em", {}, count(j.skipped)) : "0" },
      ],
    })), "compact"),
    shown.filter((j) => j.trouble).map((j) => h("p", { class: "hint trouble" }, userText(j.id), ": ", userText(j.trouble))),
  ]));
}

/**
 * more is the button that shows a list whole, or short again.
 * @type {(list: string, text: string) => Content}
 */
const more = (list, text) => h("button", { "data-more": list, "data-key": `more ${list}`, "aria-pressed": String(all[list]) }, all[list] ? "fewer" : text);

onButton($("overview"), ({ node: store, range, keyspace = "", more: list, go }) => {
  if (store) node = node === Number(store) ? 0 : Number(store);
  if (list) all[list] = !all[list];
  if (store || list) renderOverview(cluster);
  if (range) select(keyspace, Number(range));
  if (go !== undefined) maps.get(keyspace)?.element.scrollIntoView({ block: "nearest", behavior: "smooth" });
});

matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => maps.forEach((map) => map.draw()));
