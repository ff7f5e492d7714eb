// The page: it asks its node every few seconds while it is visible, shows the cluster's state, and switches between tabs.

import { refreshActivity } from "./activity.js";
import { ask } from "./api.js";
import { openApp, refreshApp, renderCalls } from "./app.js";
import { refreshApps } from "./apps.js";
import { $, h, show } from "./dom.js";
import { refreshGraphs } from "./graphs.js";
import { browse } from "./keys.js";
import { busiestFirst, pageOf, renderFigures, renderOverview } from "./overview.js";
import { clearQuery, submitQuery } from "./query.js";
import { loadGrants, offerKeyspaces } from "./scope.js";
import { duration, messageOf, storeName, sum } from "./text.js";

/** @typedef {import("./state.js").ClusterState} ClusterState */

const every = 3000; // milliseconds between an answer and the next question
const soon = 1000; // the same after an old answer: the node has begun to ask for a new one
const patience = 15000; // for an answer
const graphsEvery = 5000;

/** @type {ClusterState | null} the last answer */
let latest = null;
let tag = ""; // names it to the node, which does not send it twice
let taken = 0; // when the cluster was in that state, in milliseconds of performance.now
let problem = ""; // why there is no newer answer
let tab = "overview";
let grantsKnown = false;
/** @type {Map<string, {calls: number, seconds: number}>} the counters of functions at the last answer */
const before = new Map();

// refresh asks for an answer, shows it, and returns the time until the next question. After slow answers that is longer.
async function refresh() {
  const asked = performance.now();
  try {
    const answer = await ask("cluster.json", { signal: AbortSignal.timeout(patience), cache: "no-store", headers: { "If-None-Match": tag } });
    if (answer.status !== 304) {
      if (!answer.ok) throw new Error((await answer.text()).trim());
      const next = await answer.json();
      accept(next, performance.now() - Number(answer.headers.get("Locus-Age")));
      tag = answer.headers.get("ETag") ?? "";
    }
    problem = "";
  } catch (e) {
    // Browsers say of a refused connection no more than that it failed.
    const silent = e instanceof TypeError || (e instanceof DOMException && e.name === "TimeoutError");
    problem = silent ? `The node at ${location.host} does not answer.` : `The node can't tell the state of the cluster: ${messageOf(e)}`;
  }
  render();
  const took = performance.now() - asked;
  return performance.now() - taken > every + 500 && !problem ? soon : every + Math.min(took, 2 * every);
}

/** @type {(next: ClusterState, at: number) => void} */
function accept(next, at) {
  for (const k of next.keyspaces) {
    k.own = k.name === "" || k.name === "(system)" || k.name.startsWith("~"); // locus keyspace list leaves these out
    k.title = !k.own ? k.name : k.name === "" ? "unused key space" : `the cluster's ${k.name === "(system)" ? "metadata" : k.name.slice(1)}`;
    k.load = sum(k.requests);
    k.size = sum(k.bytes);
  }
  const seconds = (at - taken) / 1000;
  for (const f of next.functions) {
    const key = `${f.version} ${f.name}`, last = before.get(key);
    const base = last && last.calls <= f.calls ? last : f; // counters drop when a node restarts or does not answer
    f.rate = (f.calls - base.calls) / seconds || 0;
    f.busy = Math.max(0, f.seconds - base.seconds) / seconds || 0;
    before.set(key, f);
  }
  latest = next;
  taken = at;
}

function render() {
  renderFreshness();
  renderState();
  if (!latest) return;
  show($("cluster"), "cluster ", h("code", { title: latest.cluster }, latest.cluster.slice(0, 8)), ` · node ${storeName(latest.store)} · ${latest.version}`);
  if (tab === "overview") renderOverview(latest);
  else if (tab === "app") renderCalls(latest.functions);
  else if (grantsKnown) offerKeyspaces(latest.keyspaces.filter((k) => !k.own).toSorted(busiestFirst).map((k) => k.name));
}

function renderFreshness() {
  const age = latest ? (performance.now() - taken) / 1000 : 0;
  const stale = problem !== "" || age > 12;
  document.body.classList.toggle("stale", latest !== null && stale);
  show($("fresh"), !latest ? "" : stale ? `as of ${duration(age)} ago` : "live");
}

function renderState() {
  const out = [];
  if (problem) {
    const others = (latest?.nodes ?? []).filter((n) => n.store !== latest?.store && n.state === "up" && pageOf(n))
      .map((n) => h("a", { href: pageOf(n) ?? "", rel: "noreferrer" }, storeName(n.store)));
    out.push(h("div", { class: "state bad", role: "status" }, h("b", {}, "✕ No answer"), " ", problem,
      latest && " What you see is old.", others.length > 0 && [" The page of another node: ", ...others]));
  } else if (latest?.missing) {
    out.push(h("div", { class: "state bad", role: "status" }, h("b", {}, "✕ Not healthy"), " ", latest.missing));
  } else if (latest) {
    const dead = latest.nodes.filter((n) => n.state === "dead").map((n) => storeName(n.store));
    const one = latest.nodes.length === 1;
    out.push(h("div", { class: "state good", role: "status" }, h("b", {}, "✓ Healthy"), " ", "Every range has its replicas and a leaseholder.",
      one && " With three nodes the cluster would survive the loss of one.",
      dead.length > 0 && h("em", {}, ` ${dead.join(", ")} ${dead.length === 1 ? "is" : "are"} dead: start ${dead.length === 1 ? "it" : "them"} again, or add other nodes.`)));
  }
  if (latest?.local) {
    out.push(h("div", { class: "note" }, h("b", {}, "driver"), h("span", {}, "A placement driver needs a majority of the replicas of range 1. ",
      latest.local.seconds ? `This is what the node of ${storeName(latest.local.store)} knows; a driver last answered it ${duration(latest.local.seconds + (performance.now() - taken) / 1000)} ago.`
        : `This is what the node of ${storeName(latest.local.store)} finds on its own disk; no driver has answered it since it started.`)));
  }
  for (const w of latest?.warnings ?? []) {
    out.push(h("div", { class: "note" }, h("b", {}, w.about), h("span", {}, w.lines.map((line) => h("span", { class: "line" }, line)))));
  }
  show($("state"), out);
}

/** switchTab shows the tab that the URL's fragment names. */
async function switchTab() {
  const named = /^#\/apps\/(.+)/.exec(location.hash)?.[1]; // the name of an app needs no escapes
  tab = ["keys", "query", "apps", "activity"].find((name) => location.hash === `#/${name}`) ?? "overview";
  if (named) tab = "app";
  $("app").hidden = !named;
  for (const name of ["overview", "keys", "query", "apps", "activity"]) {
    $(name).hidden = name !== tab;
    $(`tab-${name}`).setAttribute("aria-current", name === (named ? "apps" : tab) ? "page" : "false");
  }
  $("data").hidden = tab !== "keys" && tab !== "query";
  $("browse").hidden = tab !== "keys";
  if (tab === "overview") return render();
  if (named) return openApp(named).then(render);
  if (tab === "apps") return refreshApps();
  if (tab === "activity") return refreshActivity();
  if (tab === "keys" && $("records").hidden) browse();
  await loadGrants();
  grantsKnown = true;
  render();
}

// What was read belongs to the keyspace and prefix that were chosen then.
$("scope").addEventListener("scope", () => {
  clearQuery();
  if (tab === "keys") browse();
  else $("records").hidden = true;
});
$("scope").addEventListener("submit", (e) => {
  e.preventDefault();
  if (tab === "keys") browse();
  else /** @type {HTMLFormElement} */ ($("query-form")).requestSubmit();
});
$("query-form").addEventListener("submit", (e) => {
  e.preventDefault();
  $("records").hidden = true; // the prefix may have changed
  submitQuery();
});

/**
 * poll repeats a request while somebody looks at the page.
 * @param {() => Promise<number>} ask returns the pause until the next request, in milliseconds
 */
function poll(ask) {
  let timer = 0, asking = false;
  async function run() {
    clearTimeout(timer);
    if (document.hidden || asking) return;
    asking = true;
    const pause = await ask();
    asking = false;
    if (!document.hidden) timer = setTimeout(run, pause);
  }
  document.addEventListener("visibilitychange", run);
  run();
}

addEventListener("hashchange", switchTab);
switchTab();
show($("state"), h("div", { class: "state" }, "Asking the cluster …"));
setInterval(() => document.hidden || renderFreshness(), 1000);
poll(refresh);
poll(() => refreshApps().then(() => graphsEvery));
poll(() => refreshApp().then(() => graphsEvery));
poll(() => refreshActivity().then(() => graphsEvery));
poll(() => refreshGraphs().then(renderFigures).then(() => graphsEvery));
