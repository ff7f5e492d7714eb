// The page: it asks its node every few seconds while it is visible, and shows the answer.

const every = 3000; // milliseconds between an answer and the next question
const soon = 1000; // the same after an old answer: the node has begun to ask for a new one
const patience = 15000; // for an answer
const history = 100; // answers in the curve of requests

let view = null; // the last answer
let tag = ""; // names it to the node, which does not send it twice
let taken = 0; // when the cluster was in that state, in milliseconds of performance.now
let problem = ""; // why there is no newer answer
let node = 0; // the store whose ranges stand out on the map; 0: none
let selected = null; // {keyspace, id} of a range
let all = { hot: false, functions: false, jobs: false, keyspaces: false }; // lists that are shown whole
const loads = []; // requests per second of the last answers
const before = new Map(); // calls of functions at the last answer
const maps = new Map(); // by the name of the keyspace

// refresh asks for an answer, shows it, and returns the time until the next question. After slow answers that is longer.
async function refresh() {
  const asked = performance.now();
  try {
    const answer = await fetch("cluster.json", { signal: AbortSignal.timeout(patience), cache: "no-store", headers: { "If-None-Match": tag } });
    if (answer.status !== 304) {
      if (!answer.ok) throw new Error((await answer.text()).trim());
      const next = await answer.json();
      accept(next, performance.now() - Number(answer.headers.get("Locus-Age")));
      tag = answer.headers.get("ETag");
    }
    problem = "";
  } catch (e) {
    // Browsers say of a refused connection no more than that it failed.
    problem = e instanceof TypeError || e.name === "TimeoutError" ? `The node at ${location.host} does not answer.` : `The node can't tell the state of the cluster: ${e.message}`;
  }
  render();
  const took = performance.now() - asked;
  return performance.now() - taken > every + 500 && !problem ? soon : every + Math.min(took, 2 * every);
}

function accept(next, at) {
  for (const k of next.keyspaces) {
    k.title = { "(system)": "the cluster's own records", "": "space of no known keyspace" }[k.name] ?? k.name;
    k.own = k.name === "" || k.name === "(system)"; // users have no records there
    k.load = sum(k.requests);
    k.size = sum(k.bytes);
  }
  const seconds = (at - taken) / 1000;
  for (const f of next.functions) {
    const key = `${f.version} ${f.name}`, last = before.get(key);
    f.rate = last === undefined || last > f.calls ? 0 : (f.calls - last) / seconds;
    before.set(key, f.calls);
  }
  view = next;
  taken = at;
  loads.push(sum(view.keyspaces.map((k) => k.load)));
  if (loads.length > history) loads.shift();
}

function render() {
  renderFreshness();
  renderState();
  if (!view) return;
  show($("cluster"), "cluster ", h("code", { title: view.cluster }, view.cluster.slice(0, 8)), ` · node ${storeName(view.store)} · ${view.version}`);
  renderFigures();
  renderSteps();
  renderNodes();
  renderMap();
  renderHot();
  renderFunctions();
  renderJobs();
}

const storeName = (id) => `s${id}`;

function renderFreshness() {
  const age = view ? (performance.now() - taken) / 1000 : 0;
  const stale = problem !== "" || age > 12;
  document.body.classList.toggle("stale", view !== null && stale);
  show($("fresh"), !view ? "" : stale ? `as of ${duration(age)} ago` : "live");
}

function renderState() {
  const out = [];
  if (problem) {
    const others = (view?.nodes ?? []).filter((n) => n.store !== view.store && n.state === "up").map(pageOf).filter(Boolean);
    out.push(h("div", { class: "state bad", role: "status" }, h("b", {}, "✕ No answer"), " ", problem,
      view && " What you see is old.", others.length > 0 && [" The page of another node: ", ...others]));
  } else if (view?.missing) {
    out.push(h("div", { class: "state bad", role: "status" }, h("b", {}, "✕ Not healthy"), " ", view.missing));
  } else if (view) {
    const dead = view.nodes.filter((n) => n.state === "dead").map((n) => storeName(n.store));
    const one = view.nodes.length === 1;
    out.push(h("div", { class: "state good", role: "status" }, h("b", {}, "✓ Healthy"), " ", "Every range has its replicas and a leaseholder.",
      one && " With three nodes the cluster would survive the loss of one.",
      dead.length > 0 && h("em", {}, ` ${dead.join(", ")} ${dead.length === 1 ? "is" : "are"} dead: start ${dead.length === 1 ? "it" : "them"} again, or add other nodes.`)));
  }
  if (view?.local) {
    out.push(h("div", { class: "note" }, h("b", {}, "driver"), h("span", {}, "A placement driver needs a majority of the replicas of range 1. ",
      view.local.seconds ? `This is what the node of ${storeName(view.local.store)} knows; a driver last answered it ${duration(view.local.seconds + (performance.now() - taken) / 1000)} ago.`
        : `This is what the node of ${storeName(view.local.store)} finds on its own disk; no driver has answered it since it started.`)));
  }
  for (const w of view?.warnings ?? []) {
    out.push(h("div", { class: "note" }, h("b", {}, w.about), h("span", {}, w.lines.map((line) => h("span", { class: "line" }, line)))));
  }
  show($("state"), out);
}

function renderFigures() {
  const up = view.nodes.filter((n) => n.state === "up").length;
  const others = view.nodes.length - up;
  const figure = (label, value, more, ...rest) => h("div", { class: "figure" }, h("span", {}, label), h("b", {}, value), h("small", {}, more), ...rest);
  const users = view.keyspaces.filter((k) => !k.own);
  show($("figures"),
    figure("Nodes", count(up), others ? `up, ${others} not` : "up"),
    figure("Ranges", count(view.ranges), plural(users.length, "keyspace")),
    figure("Data", bytes(sum(users.map((k) => k.size))), plural(sum(users.flatMap((k) => k.records)), "record")),
    figure("Requests", rate(loads.at(-1)), "", curve(loads)));
}

// curve draws the last values, the newest on the right. Its top is the highest of them, and at least 10.
function curve(values) {
  const top = Math.max(10, ...values), step = 100 / Math.max(20, values.length - 1);
  const points = values.map((v, i) => `${(100 - (values.length - 1 - i) * step).toFixed(1)} ${(23 - (v / top) * 21).toFixed(1)}`);
  return values.length > 1 && h("svg", { viewBox: "0 0 100 24", preserveAspectRatio: "none", "aria-hidden": "true" },
    h("path", { d: `M${points.join("L")}` }));
}

// renderSteps helps in a cluster that has nothing to show yet.
function renderSteps() {
  const used = view.functions.length > 0 || view.keyspaces.some((k) => !k.own && sum(k.records) > 0);
  const address = view.nodes.find((n) => n.store === view.store)?.address ?? "";
  const other = address.endsWith(":7400") ? "" : ` --addr ${address}`;
  const alone = view.nodes.length === 1 && location.protocol === "http:"; // with TLS a new node needs a certificate first
  show($("steps"), ...(used ? [] : [
    h("h2", {}, "First steps"),
    h("p", {}, "There is no data yet. Write a record, and read it:"),
    h("pre", {}, `locus${other} put greeting hello\nlocus${other} get greeting`),
    alone && h("p", {}, "Start another node, and a third one in the same way:"),
    alone && h("pre", {}, `locus start --insecure --data n2 --listen 127.0.0.1:7401 --join ${address}`),
  ]));
}

// pageOf links to the page of a node, if a browser that reaches this one reaches that one too.
function pageOf(n) {
  const loopback = (host) => /^(127\.|localhost|\[::1\])/.test(host);
  if (!n.http || loopback(n.http) !== loopback(location.host)) return null;
  return h("a", { href: `${location.protocol}//${n.http}/`, rel: "noreferrer" }, storeName(n.store));
}

function renderNodes() {
  const led = new Map();
  for (const k of view.keyspaces) k.leader.forEach((s, i) => led.set(s, (led.get(s) ?? 0) + k.requests[i]));
  const most = Math.max(1, ...led.values()), leases = Math.max(1, ...view.nodes.map((n) => n.leases));
  show($("nodes"), h("h2", {}, "Nodes"), table("nodes", view.nodes.map((n) => {
    const known = n.state === "up", load = led.get(n.store) ?? 0, full = 1 - n.available / n.capacity;
    return {
      key: `node ${n.store}`, class: known ? "" : "off",
      cells: [
        { label: "node", of: [h("button", { "data-node": n.store, "data-key": `show ${n.store}`, "aria-pressed": String(node === n.store), title: "Show its ranges on the map" }, storeName(n.store)), " ", stateOf(n)] },
        { label: "requests", class: "number", of: known ? meter(load / most, rate(load)) : "–" },
        { label: "leases", class: "number", of: known ? meter(n.leases / leases, count(n.leases)) : "–" },
        { label: "replicas", class: "number", of: count(n.replicas) },
        { label: "disk", class: "number", of: known && n.capacity ? meter(full, `${bytes(n.available)} free`, n.full && h("em", {}, " nearly full")) : "–" },
        { label: "data", class: "number", of: known ? bytes(n.used) : "–" },
        { label: "clock", class: "number", of: known ? [`${n.clock < 0 ? "−" : "+"}${Math.abs(Math.round(n.clock * 1000))} ms`, n.clock_off && h("em", {}, " off")] : "–" },
        { label: "checked", class: "row", of: known && n.checks ? checksOf(n.checks) : "–" },
        { label: "address", class: "row", of: [n.address, n.zone && `, zone ${n.zone}`, n.store !== view.store && known && pageOf(n) && [" ", h("a", { href: pageOf(n).href, rel: "noreferrer", "aria-label": `page of ${storeName(n.store)}` }, "page")]] },
        { label: "version", class: "row", of: n.version || "–" },
      ],
    };
  })));
}

// checksOf says how many of the ranges that a node leads had equal replicas when they were last compared, and what is wrong.
function checksOf(c) {
  const led = c.equal + c.unchecked + c.unclear.length;
  return h("span", { title: c.oldest ? `Of the ranges that it leads, one has had no verdict for ${duration(c.oldest)}` : "" },
    led ? `${count(c.equal)} of ${count(led)} equal` : "–",
    c.unclear.length > 0 && h("em", {}, ` ${count(c.unclear.length)} unclear`),
    c.damaged.length > 0 && h("em", {}, ` ${count(c.damaged.length)} damaged here`));
}

// stateOf has a sign and a word for the state of a node.
function stateOf(n) {
  const silent = n.unheard ? "" : ` for ${duration(n.heartbeat)}`;
  if (n.state === "up" && (n.leaving || n.draining)) return h("em", {}, n.leaving ? "◐ leaving" : "◐ draining");
  return { up: h("span", { class: "up" }, "● up"), suspect: h("em", {}, `◐ silent${silent}`), dead: h("em", {}, `✕ dead${silent}`) }[n.state] ?? n.state;
}

function renderMap() {
  const order = (k) => (k.name === "" ? 2 : k.name === "(system)" ? 1 : 0);
  const shown = view.keyspaces.filter((k) => k.name !== "" || k.size > 0 || k.state.some((s) => s !== served));
  let list = shown.toSorted((a, b) => order(a) - order(b) || (a.name < b.name ? -1 : 1));
  const many = 12; // the largest and busiest, unless the user wants all, and those in trouble
  if (list.length > many && !all.keyspaces) {
    const large = new Set(list.toSorted((a, b) => b.size + b.load - a.size - a.load).slice(0, many));
    list = list.filter((k) => large.has(k) || k.state.some((s) => s !== served));
  }
  $("ranges").hidden = false;
  for (const [key, map] of maps) {
    if (!list.some((k) => k.name === key)) {
      map.element.remove();
      maps.delete(key);
    }
  }
  list.forEach((k, i) => {
    if (!maps.has(k.name)) maps.set(k.name, new RangeMap((at) => select(k.name, at)));
    const map = maps.get(k.name);
    if ($("map").children[i] !== map.element) $("map").insertBefore(map.element, $("map").children[i] ?? null);
    const at = selected?.keyspace === k.name ? k.id.indexOf(selected.id) : -1;
    const placed = view.placements.map((replicas) => replicas.some((r) => r.store === node));
    map.update(k, at, node, (i) => k.leader[i] === node || (k.leader[i] === 0 && placed[k.placed[i]]));
    show(map.head, h("h3", {}, userText(k.title)), h("span", {},
      [plural(k.id.length, "range"), bytes(k.size), k.load && rate(k.load), k.hash && "by hash"].filter(Boolean).join(" · "),
      trouble(k, at, unserved, "without a leaseholder"), trouble(k, at, differing, "whose replicas differ"), trouble(k, at, fewReplicas, "with too few replicas")));
    show(map.details, ...(map.selected < 0 ? [] : details(k, map.selected)));
  });
  renderLegend(list, shown.length > many && more("keyspaces", `all ${count(shown.length)} keyspaces`));
}

// trouble is a button that shows the next range in a state, behind the one at an index. It is nothing if there is none.
function trouble(k, at, state, text) {
  const n = k.state.filter((s) => s === state).length;
  const next = k.state.indexOf(state, at + 1);
  return n > 0 && [" ", h("button", {
    class: "trouble", "data-range": next < 0 ? k.state.indexOf(state) : next, "data-keyspace": k.name, "data-key": `${state} of ${k.name}`,
  }, `${count(n)} ${text}`)];
}

function renderLegend(list, button) {
  const has = (state) => list.some((k) => k.state.includes(state));
  show($("legend"),
    button,
    node !== 0 && h("span", {}, `led by ${storeName(node)} `, h("button", { "data-node": node, "data-key": "show none" }, "show all")),
    has(unserved) && h("span", {}, h("i", { class: "unserved" }), "no leaseholder"),
    has(differing) && h("span", {}, h("i", { class: "differing" }), "replicas differ"),
    has(fewReplicas) && h("span", {}, h("i", { class: "few" }), "too few replicas"),
    h("span", {}, "wider: more data"),
    h("span", {}, "requests/s 0", h("i", { class: "heat" }), `${count(hottest)}+`));
}

// select shows the details of a range of a keyspace, by its place there; -1: of none.
function select(keyspace, at) {
  const k = view.keyspaces.find((k) => k.name === keyspace);
  selected = at < 0 ? null : { keyspace, id: k.id[at] };
  renderMap();
}

function details(k, at) {
  const replicas = (view.placements[k.placed[at]] ?? []).map((r) => {
    const n = view.nodes.find((n) => n.store === r.store);
    return [storeName(r.store), r.store === k.leader[at] && "leads", r.role, n?.checks?.damaged.includes(k.id[at]) && "damaged", n && n.state !== "up" && n.state].filter(Boolean).join(" ");
  });
  const term = (label, ...of) => [h("dt", {}, label), h("dd", {}, ...of)];
  const step = (label, sign, to) => h("button", { "data-range": to, "data-keyspace": k.name, "data-key": label, "aria-label": label, disabled: to < 0 || to >= k.id.length }, sign);
  return [
    h("div", { class: "title" }, h("h4", {}, k.id[at] ? `Range ${k.id[at]}` : "No range is known here"),
      h("span", { class: "buttons" }, step("previous range", "‹", at - 1), step("next range", "›", at + 1),
        h("button", { "data-range": -1, "data-keyspace": k.name, "data-key": "close", "aria-label": "close" }, "×"))),
    h("dl", {},
      term("from", k.start[at] ? h("code", {}, userText(k.start[at])) : "the start of the keyspace"),
      term("to", k.start[at + 1] ? h("code", {}, userText(k.start[at + 1])) : "the end of the keyspace"),
      k.id[at] > 0 && [
        term("size", `${bytes(k.bytes[at])}, ${plural(k.records[at], "record")}`),
        term("requests", rate(k.requests[at])),
        term("replicas", replicas.join(", "), k.state[at] === fewReplicas && h("em", {}, " too few"), k.state[at] === unserved && h("em", {}, " none leads"),
          k.state[at] === differing && h("em", {}, " they differ")),
      ]),
  ];
}

function renderHot() {
  const hot = view.keyspaces.flatMap((k) => k.id.map((id, i) => ({ k, i, id, load: k.requests[i] }))).filter((r) => r.load > 0).toSorted((a, b) => b.load - a.load).slice(0, 50);
  const total = loads.at(-1);
  show($("hot"), ...(hot.length === 0 ? [] : [
    h("div", { class: "title" }, h("h2", {}, "Hottest ranges"), hot.length > 8 && more("hot", `top ${hot.length}`)),
    table("hottest ranges", hot.slice(0, all.hot ? 50 : 8).map((r) => ({
      key: `hot ${r.id}`,
      cells: [
        { label: "range", of: h("button", { "data-range": r.i, "data-keyspace": r.k.name, "data-key": `range ${r.id}`, "data-go": true }, String(r.id)) },
        { label: "keyspace", class: "more", of: userText(r.k.title) },
        { label: "from", class: "key", of: r.k.start[r.i] ? h("code", {}, userText(r.k.start[r.i])) : "the start" },
        { label: "leader", class: "more", of: r.k.leader[r.i] ? storeName(r.k.leader[r.i]) : "none" },
        { label: "requests", class: "number", of: meter(r.load / hot[0].load, rate(r.load)) },
        { label: "share", class: "number more", of: r.load < total / 100 ? "<1%" : `${Math.round((100 * r.load) / total)}%` },
      ],
    })), "compact"),
  ]));
}

function renderFunctions() {
  const list = view.functions, most = Math.max(1e-9, ...list.map((f) => f.seconds));
  show($("functions"), ...(list.length === 0 ? [] : [
    h("div", { class: "title" }, h("h2", {}, "Functions"), list.length > 8 && more("functions", `all ${count(list.length)}`)),
    table("functions", list.slice(0, all.functions ? list.length : 8).map((f) => {
      const failed = sum(Object.values(f.failures ?? {}));
      return {
        key: `function ${f.version} ${f.name}`, class: f.active ? "" : "off",
        cells: [
          { label: "function", class: "key", of: [userText(f.name), f.version > 0 && h("small", {}, ` v${f.version}`)] },
          { label: "calls", class: "number", of: count(f.calls) },
          { label: "now", class: "number more", of: f.rate ? rate(f.rate) : "–" },
          { label: "each", class: "number", of: f.calls ? duration(f.seconds / f.calls) : "–" },
          { label: "time", class: "number more", of: meter(f.seconds / most, duration(f.seconds)) },
          { label: "failed", class: "number", of: failed ? h("em", { title: Object.entries(f.failures).map(([kind, n]) => `${n} ${kind}`).join(", ") }, count(failed)) : "0" },
        ],
      };
    }), "compact"),
    h("p", { class: "hint" }, "Since the nodes started. ", view.silent.length > 0 && `Without those of ${view.silent.map(storeName).join(", ")}, which did not answer.`),
  ]));
}

function renderJobs() {
  const list = view.jobs, shown = list.slice(0, all.jobs ? list.length : 8);
  show($("jobs"), ...(list.length === 0 ? [] : [
    h("div", { class: "title" }, h("h2", {}, "Jobs"), list.length > 8 && more("jobs", `all ${count(list.length)}`)),
    table("jobs", shown.map((j) => ({
      key: `job ${j.id}`, class: j.ended ? "off" : "",
      cells: [
        { label: "job", class: "key", of: userText(j.id) },
        { label: "keyspace", class: "key more", of: userText(j.keyspace) },
        { label: "work", class: "key more", of: userText(j.work) },
        { label: "state", of: j.trouble ? h("em", {}, j.state) : j.state },
        { label: "visited", class: "number", of: j.total ? meter(j.visited / j.total, count(j.visited)) : count(j.visited) },
        { label: "changed", class: "number more", of: count(j.changed) },
        { label: "skipped", class: "number more", of: j.skipped ? h("em", {}, count(j.skipped)) : "0" },
      ],
    })), "compact"),
    shown.filter((j) => j.trouble).map((j) => h("p", { class: "hint trouble" }, userText(j.id), ": ", userText(j.trouble))),
  ]));
}

// more is the button that shows a list whole, or short again.
const more = (list, text) => h("button", { "data-more": list, "data-key": `more ${list}`, "aria-pressed": String(all[list]) }, all[list] ? "fewer" : text);

document.addEventListener("click", (e) => {
  const button = e.target.closest("button");
  if (!button) return;
  const { node: store, range, keyspace, more: list, go } = button.dataset;
  if (store) node = node === Number(store) ? 0 : Number(store);
  if (list) all[list] = !all[list];
  render();
  if (range) select(keyspace, Number(range));
  if (go !== undefined) maps.get(keyspace)?.element.scrollIntoView({ block: "nearest", behavior: "smooth" });
});

matchMedia("(prefers-color-scheme: dark)").addEventListener("change", () => maps.forEach((map) => map.draw()));

// The page asks while somebody looks at it.
let timer = 0, asking = false;
async function run() {
  clearTimeout(timer);
  if (document.hidden || asking) return;
  asking = true;
  const pause = await refresh();
  asking = false;
  if (!document.hidden) timer = setTimeout(run, pause);
}
document.addEventListener("visibilitychange", run);
show($("state"), h("div", { class: "state" }, "Asking the cluster …"));
setInterval(() => document.hidden || renderFreshness(), 1000);
run();
