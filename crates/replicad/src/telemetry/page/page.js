// Polls overview.json and shows it. Text from the nodes reaches the page only as text nodes.

import { bytes, colourOf, count, draw, duration } from "./plots.js";

/**
 * @typedef {object} Report
 * @property {string} version
 * @property {number} uptime_ms
 * @property {number[]} unreachable
 * @property {number} keys
 * @property {number | null} lag
 * @property {number} memory_bytes
 * @property {number | null} disk_bytes
 * @property {number | null} free_bytes
 * @property {{requests: number, errors: number, latencies: number[]}} commands
 *
 * @typedef {object} Member
 * @property {number} id
 * @property {string} address
 * @property {string | null} zone
 * @property {number} partitions
 * @property {string | null} membership
 * @property {string} state
 * @property {string[]} problems
 * @property {Report | null} report
 *
 * @typedef {object} Layout
 * @property {number} version
 * @property {number} partitions
 * @property {number} partitions_without_quorum
 * @property {number} replication_factor
 * @property {number} write_quorum
 * @property {number} read_quorum
 * @property {{percent: number, settled: number, copying: number, switched: number,
 *   waits: Record<string, number>} | null} change
 *
 * @typedef {object} Overview
 * @property {string | null} cluster
 * @property {number | null} seen_by Null for a cluster in one process.
 * @property {number[]} latency_bounds
 * @property {Member[]} nodes
 * @property {Layout | null} layout
 *
 * @typedef {(now: Report, before: Report | null, bounds: number[]) => number | null} Measure
 */

const [INTERVAL_MS, TIMEOUT_MS, HISTORY_MS] = [1000, 10_000, 600_000];

/** @type {(field: "requests" | "errors") => Measure} */
const rate = (field) => (now, before) =>
  before && ((now.commands[field] - before.commands[field]) * 1000) / (now.uptime_ms - before.uptime_ms);

/**
 * Estimates the 99th percentile, with linear interpolation in its bucket.
 * @type {Measure}
 */
function latency(now, before, bounds) {
  if (!before) return null;
  const counts = now.commands.latencies.map((total, at) => total - before.commands.latencies[at]);
  let rank = 0.99 * counts.reduce((a, b) => a + b, 0);
  for (const [at, inBucket] of counts.entries()) {
    const low = bounds[at - 1] ?? 0;
    if (inBucket > 0 && rank <= inBucket) return low + ((bounds[at] - low) * rank) / inBucket;
    rank -= inBucket;
  }
  return null;
}

/** @type {(import("./plots.js").Plot & {measure: Measure})[]} */
const PLOTS = [
  { title: "Requests per second", format: count, base: 10, least: 10, measure: rate("requests") },
  { title: "Latency, 99th percentile", format: duration, base: 10, least: 0.001, measure: latency },
  { title: "Error replies per second", format: count, base: 10, least: 10, measure: rate("errors") },
  { title: "Replication lag, in writes", format: count, base: 10, least: 10, measure: (now) => now.lag },
  { title: "Memory of the process", format: bytes, base: 1024, least: 2 ** 20, measure: (now) => now.memory_bytes },
  { title: "Store file on disk", format: bytes, base: 1024, least: 2 ** 20, measure: (now) => now.disk_bytes },
];

/** @type {{time: number, values: Map<number, (number | null)[]>}[]} */
let history = [];

/** @type {Map<number, Report | null>} */
let previous = new Map();

/** @param {string} id */
function byId(id) {
  const found = document.getElementById(id);
  if (!found) throw new Error(`the page has no element ${id}`);
  return found;
}

/**
 * @param {string} name
 * @param {string} className
 * @param {(string | Node)[]} children
 */
function element(name, className, ...children) {
  const created = document.createElement(name);
  created.className = className;
  created.append(...children);
  return created;
}

/**
 * Adds each broken link between two running nodes to their problems. A node that is down has its own row.
 * @param {Member[]} nodes
 */
function addBrokenLinks(nodes) {
  const reporting = new Set(nodes.filter((node) => node.report).map((node) => node.id));
  for (const { report, problems } of nodes) {
    const peers = report?.unreachable.filter((peer) => reporting.has(peer)) ?? [];
    problems.push(...peers.map((peer) => `it has no connection to node ${peer}`));
  }
}

/**
 * Returns a node's row, followed by one row for each of its problems.
 * @param {Member} node
 */
function rows(node) {
  const { report } = node;
  const number = (/** @type {number | null | undefined} */ value, format = count) =>
    element("td", "number", typeof value === "number" ? format(value) : "-");
  const swatch = element("span", "swatch");
  swatch.style.background = colourOf(node.id);
  const state = element("span", node.problems.length ? "unhealthy" : "healthy", node.state);
  const row = element(
    "tr",
    "",
    element("td", "", swatch, String(node.id)),
    element("td", "", state, element("span", "quiet", node.membership ? ` ${node.membership}` : "")),
    element("td", "", node.address),
    element("td", "", node.zone ?? "-"),
    number(node.partitions),
    number(report?.keys),
    number(report?.lag),
    number(report?.memory_bytes, bytes),
    number(report?.disk_bytes, bytes),
    number(report?.free_bytes, bytes),
    number(report && Math.ceil(report.uptime_ms / 1000), duration),
    element("td", "", report?.version ?? "-"),
  );
  const notes = node.problems.map((text) => {
    const cell = element("td", "problem", text);
    cell.setAttribute("colspan", "11");
    return element("tr", "", element("td", "note"), cell);
  });
  for (const each of [row, ...notes]) each.dataset.node = String(node.id);
  return [row, ...notes];
}

/** @param {Layout | null} layout */
function showLayout(layout) {
  const change = layout?.change;
  byId("layout").textContent = layout
    ? `Version ${layout.version}. Partitions: ${layout.partitions}. Replicas of each key: ${layout.replication_factor}. ` +
      `Write quorum: ${layout.write_quorum}. Read quorum: ${layout.read_quorum}.`
    : "This node does not know the layout yet.";
  byId("change").hidden = !change;
  if (!change) return;
  byId("progress").setAttribute("value", String(change.percent));
  byId("stages").textContent =
    `A change is ${change.percent} % done: ${change.copying} partitions are copying, ` +
    `${change.switched} have switched, and ${change.settled} are settled.`;
  const waits = Object.entries(change.waits);
  byId("waits").replaceChildren(
    ...waits.map(([cause, partitions]) => element("li", "", `Partitions that wait for ${cause}: ${partitions}`)),
  );
}

/**
 * Adds a point to every line, and draws the plots. Without an overview, the lines get a gap.
 * @param {Overview | null} overview
 */
function showPlots(overview) {
  const [time, nodes, values] = [Date.now(), overview?.nodes ?? [], new Map()];
  for (const { id, report } of nodes) {
    if (!overview || !report) continue;
    // The counters of a restarted node begin at zero.
    const earlier = previous.get(id);
    const isLater = earlier && earlier.uptime_ms < report.uptime_ms;
    const before = isLater && earlier.commands.requests <= report.commands.requests ? earlier : null;
    values.set(id, PLOTS.map((plot) => plot.measure(report, before, overview.latency_bounds)));
  }
  previous = new Map(nodes.map((node) => [node.id, node.report]));
  history = [...history.filter((sample) => time - sample.time <= HISTORY_MS), { time, values }];
  const span = [30_000, 60_000, 120_000, 300_000].find((each) => each >= time - history[0].time) ?? HISTORY_MS;
  const ids = [...new Set(history.flatMap((sample) => [...sample.values.keys()]))];
  const figures = PLOTS.map((plot, at) => {
    const line = (/** @type {number} */ id) =>
      history.map((sample) => ({ time: sample.time, value: sample.values.get(id)?.[at] ?? null }));
    return draw(plot, new Map(ids.map((id) => [id, line(id)])), time, span);
  });
  byId("plots").replaceChildren(...figures);
}

/**
 * @param {string} text
 * @param {boolean} isHealthy
 */
function showVerdict(text, isHealthy) {
  const verdict = byId("verdict");
  // A screen reader announces every change of the element.
  if (verdict.textContent !== text) verdict.textContent = text;
  verdict.className = isHealthy ? "healthy" : "unhealthy";
  document.title = `${text} - replicad`;
}

/** @param {Overview} overview */
function show({ cluster, seen_by, nodes, layout }) {
  addBrokenLinks(nodes);
  const healthy = nodes.filter((node) => node.problems.length === 0).length;
  const outage = layout?.partitions_without_quorum
    ? `; ${layout.partitions_without_quorum} of ${layout.partitions} partitions lack a quorum`
    : "";
  showVerdict(`${healthy} of ${nodes.length} nodes healthy${outage}`, healthy === nodes.length);
  const source = seen_by === null ? "in one process" : `as node ${seen_by} sees it`;
  byId("source").textContent = cluster ? `Cluster ${cluster}, ${source}` : "No cluster yet";
  // Replacing the rows would clear a selection, for example of an error that is being copied.
  const selection = getSelection();
  if (!selection || selection.isCollapsed || !byId("nodes").contains(selection.anchorNode)) {
    byId("nodes").replaceChildren(...nodes.flatMap(rows));
  }
  showLayout(layout);
}

/** @returns {Promise<Overview | null>} */
async function poll() {
  try {
    const response = await fetch("overview.json", { signal: AbortSignal.timeout(TIMEOUT_MS) });
    return response.ok ? await response.json() : null;
  } catch {
    return null;
  }
}

for (;;) {
  const overview = await poll();
  if (overview) show(overview);
  else showVerdict("The node that serves this page does not reply", false);
  byId("nodes").classList.toggle("stale", !overview);
  showPlots(overview);
  await new Promise((resolve) => setTimeout(resolve, INTERVAL_MS));
}
