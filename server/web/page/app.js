// The page of one app: its state, its functions and their errors, its tasks and migrations. rows.js shows its tables.

import { describeApp } from "./api.js";
import { visible } from "./bytes.js";
import { $, failure, figure, h, show, table, userText } from "./dom.js";
import { offerTables } from "./rows.js";
import { count, duration, messageOf, plural, rate, storeName, sum } from "./text.js";

/** @typedef {import("./state.js").App} App */

let appName = "";
/** @type {App | null} */
let app = null;
/** @type {import("./state.js").FunctionVersion[]} the counters of all functions of the cluster */
let counters = [];

/** @param {string} name of the app to show from now on */
export function openApp(name) {
  appName = name;
  app = null;
  $("app-parts").hidden = true;
  renderAppTitle();
  return refreshApp();
}

/** refreshApp asks for the app and shows it, if its page is open. After a failure, the last answer stays. */
export async function refreshApp() {
  if ($("app").hidden) return;
  const name = appName;
  const answer = await describeApp(name).catch(messageOf);
  if (name !== appName) return;
  if (typeof answer === "string") return renderAppTitle(answer);

  app = answer;
  $("app-parts").hidden = false;
  renderAppTitle();
  renderCalls(counters);
  renderErrors(answer);
  renderTasks(answer);
  renderMigrations(answer);
  offerTables(name, answer.tables);
}

function renderAppTitle(problem = "") {
  const state = app?.unfinished
    ? h("b", { class: "badge bad" }, "deploy unfinished")
    : h("b", { class: "badge good" }, "deployed");
  show($("app-title"),
    h("div", { class: "title" },
      h("h2", {}, userText(appName), app && state),
      app && h("span", {}, "module ", h("code", {}, app.module.slice(0, 12)))),
    app?.outages?.map(failure),
    problem && failure(problem));
}

/** @param {string} name of a function, which is shown without its app */
const shortName = (name) => userText(name.slice(appName.length + 1));

/** @param {number} n a count that should be zero */
const badCount = (n) => (n > 0 ? h("em", {}, count(n)) : "0");

/**
 * renderCalls shows the figures and the functions. The counters come with cluster.json, and not with the app.
 * @param {typeof counters} latest
 */
export function renderCalls(latest) {
  counters = latest;
  if (!app) return;
  const list = app.functions.map((f) => ({ ...f, ...totalOf((name) => name === f.name) }));
  const all = totalOf((name) => name.startsWith(`${appName}:`));

  /** @param {App["later"]} tasks */
  const length = (tasks) => (tasks.problem ? "?" : count(tasks.items.length) + (tasks.more ? "+" : ""));
  show($("app-figures"),
    figure("Calls", rate(all.rate), `${count(all.calls)} in all`),
    figure("Failed calls", count(all.failed), ""),
    figure("Later calls", length(app.later), "waiting"),
    figure("Dead tasks", length(app.dead), ""));

  show($("app-functions"), h("h2", {}, "Functions"),
    list.length > 0 && table("functions", list.sort((a, b) => b.calls - a.calls).map((f) => ({
      key: f.name,
      cells: [
        { label: "function", of: shortName(f.name) },
        { label: "kind", class: "more", of: [f.kind, f.paused && h("em", {}, " paused")] },
        { label: "calls", class: "number more", of: count(f.calls) },
        { label: "rate", class: "number", of: f.rate ? rate(f.rate) : "–" },
        { label: "latency", class: "number", of: f.calls ? duration(f.latency) : "–" },
        { label: "failed", class: "number", of: badCount(f.failed) },
      ],
    })), "compact"),
    h("p", { class: "hint" }, "Counted since the nodes started. The latency is the mean run time of recent calls."));
}

/**
 * totalOf adds up the counters of all versions of some functions. The latency is that of the last seconds if there
 * were calls, and otherwise that of all calls.
 * @param {(name: string) => boolean} wanted
 */
function totalOf(wanted) {
  const versions = counters.filter((f) => wanted(f.name));
  /** @param {"calls" | "rate" | "seconds" | "busy"} counter */
  const total = (counter) => sum(versions.map((f) => f[counter]));
  return {
    calls: total("calls"),
    rate: total("rate"),
    latency: total("busy") / total("rate") || total("seconds") / total("calls"),
    failed: sum(versions.flatMap((f) => Object.values(f.failures ?? {}))),
  };
}

/**
 * showPart fills the section of a list. content is called only if there are items.
 * @template T
 * @param {string} id
 * @param {string} title
 * @param {import("./state.js").Part<T>} part
 * @param {(items: T[]) => import("./dom.js").Content} content
 * @param {import("./dom.js").Content[]} hint
 */
function showPart(id, title, { items, problem }, content, ...hint) {
  show($(id), h("h2", {}, title),
    problem && failure(problem),
    items.length > 0 && content(items),
    h("p", { class: "hint" }, items.length === 0 && !problem && "There are none. ", hint));
}

/** @param {number} time in Unix milliseconds */
function fromNow(time) {
  const seconds = Math.round((time - Date.now()) / 1000);
  return seconds > 0 ? `in ${duration(seconds)}` : `${duration(-seconds)} ago`;
}

/** @param {App} app */
function renderErrors({ errors, silent }) {
  showPart("app-errors", "Latest errors", errors,
    (items) => h("div", { class: "scrolls", tabindex: 0 }, items.map((e) => h("article", {},
      h("div", { class: "title" },
        h("h3", {}, shortName(e.function)),
        h("span", {}, `${fromNow(e.time)} on ${storeName(e.store)}`)),
      h("p", { class: "failure" }, userText(visible(e.message, "\n"))),
      e.lines && h("pre", {}, e.lines.slice(-20).join("\n"))))),
    silent && h("em", {}, `${silent.map(storeName).join(", ")} did not answer. `),
    h("code", {}, `locus app logs ${appName} --failed`), " prints all that the nodes keep.");
}

/** @param {App} app */
function renderTasks({ later, dead }) {
  showPart("app-later", "Later calls", later,
    (items) => table("later calls", [...new Set(items.map((t) => t.function))].sort().map((name) => {
      const tasks = items.filter((t) => t.function === name);
      return {
        cells: [
          { label: "function", of: shortName(name) },
          { label: "waiting", class: "number", of: count(tasks.length) },
          { label: "retrying", class: "number", of: badCount(tasks.filter((t) => t.error).length) },
          { label: "next", class: "number", of: fromNow(Math.min(...tasks.map((t) => t.due))) },
        ],
      };
    }), "compact"),
    later.more && `These are the first ${plural(later.items.length, "call")} by key. `,
    h("code", {}, `locus task list -k ${appName}`), " lists them.");

  showPart("app-dead", "Dead tasks", dead,
    (items) => table("dead tasks", items.map((t) => ({
      cells: [
        { label: "function", of: shortName(t.function) },
        { label: "key", class: "more", of: userText(t.key) },
        { label: "error", class: "wide", of: userText(visible(t.error)) },
      ],
    })), "compact"),
    h("code", {}, "locus task retry"), " runs a dead task again.");
}

/** @param {App} app */
function renderMigrations({ migrations }) {
  showPart("app-migrations", "Migrations", migrations, (items) => [
    table("migrations", items.map((m) => ({
      cells: [
        { label: "migration", of: userText(m.name) },
        { label: "table", class: "more", of: userText(m.table) },
        { label: "state", of: m.state === "paused" || m.state === "lost" ? h("em", {}, m.state) : m.state },
        { label: "visited", class: "number more", of: count(m.visited) },
        { label: "changed", class: "number", of: count(m.changed) },
      ],
    })), "compact"),
    items.map((m) => m.waits_for && failure(visible(`${m.name} waits: ${m.waits_for}`))),
    items.map((m) => m.error && failure(visible(`${m.name} stopped${m.row ? ` at row ${m.row}` : ""}: ${m.error}`))),
  ]);
}
