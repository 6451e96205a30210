// Polls /overview and renders it. Clients control some strings, so never insert them as HTML.
import {
  $,
  TIMEOUT_MS,
  elementFactory,
  formatBytes,
  formatDuration,
  formatInteger,
  formatLatency,
  formatNumber,
  renderList,
  setText,
} from "./parts.js";

const POLL_INTERVAL_MS = 2000;
const UNKNOWN = "–";

/** The first cell is the row header. */
function fillRow(row, texts) {
  texts.forEach((text, i) => {
    if (!row.cells[i]) row.append(elementFactory(i ? "td" : "th")());
    setText(row.cells[i], text);
  });
  row.cells[0].scope = "row";
}

function showMembers(overview) {
  $("ensemble").hidden = overview.members.length === 0;
  renderList($("members"), overview.members, elementFactory("tr"), (row, member) => {
    row.dataset.healthy = member.is_well;
    row.ariaCurrent = member.is_me;
    fillRow(row, [
      `${member.id}`,
      member.host,
      member.does,
      member.zxid ?? UNKNOWN,
      member.behind === null ? UNKNOWN : formatInteger(member.behind),
      member.heard_ms === null ? UNKNOWN : formatDuration(member.heard_ms),
    ]);
  });
  const leader = overview.members.find((member) => member.does === "leader");
  $("hint").hidden = !leader || leader.is_me;
  $("leader-link").hidden = !overview.leader_page;
  if (overview.leader_page) $("leader").href = overview.leader_page;
}

/** An SVG path with one value per step, and gaps where a value is null. */
function linePath(values, steps, top) {
  let commands = "";
  values.forEach((value, i) => {
    if (value === null) return;
    const [x, y] = [steps - values.length + i, 100 - (96 * value) / top];
    commands += `${i && values[i - 1] !== null ? "L" : "M"}${x} ${y.toFixed(1)}h1`;
  });
  return commands;
}

/** `lines` holds one or two [name, values] pairs. */
function showChart(figure, { title, lines, format, steps }) {
  if (!figure.firstChild) {
    const svg = document.createElementNS("http://www.w3.org/2000/svg", "svg");
    svg.setAttribute("viewBox", `0 0 ${steps} 100`);
    svg.setAttribute("preserveAspectRatio", "none");
    svg.setAttribute("role", "img");
    figure.append(elementFactory("figcaption")(), svg, elementFactory("p")());
  }
  const [caption, svg, scale] = figure.children;
  const known = lines.flatMap(([, values]) => values).filter((value) => value !== null);
  const highest = Math.max(0, ...known);
  const peak = known.length ? `max ${format(highest)}` : "no data";
  const now = lines.map(([name, values]) => {
    const last = values.at(-1) ?? null;
    return `${name} ${last === null ? UNKNOWN : format(last)}`.trim();
  });
  renderList(caption, [title, ...now], elementFactory("span"), setText);
  const newPath = () => document.createElementNS("http://www.w3.org/2000/svg", "path");
  renderList(svg, lines, newPath, (line, [, values]) => {
    line.setAttribute("d", linePath(values, steps, highest || 1));
  });
  svg.setAttribute("aria-label", `${title}: ${now.join(", ")}; ${peak}`);
  renderList(scale, ["1 hour ago", peak, "now"], elementFactory("span"), setText);
}

function showHistory({ step_seconds, steps, reads, writes, fsyncs }) {
  const perSecond = (all) => all.count.map((count) => count / step_seconds);
  const charts = [
    {
      title: "Requests per second",
      lines: [["writes", perSecond(writes)], ["reads", perSecond(reads)]],
      format: formatNumber,
    },
    {
      title: "Request latency (p99)",
      lines: [["writes", writes.slow_ms], ["reads", reads.slow_ms]],
      format: formatLatency,
    },
    { title: "Fsync latency (p99)", lines: [["", fsyncs.slow_ms]], format: formatLatency },
  ];
  renderList($("charts"), charts, elementFactory("figure"), (figure, chart) => {
    showChart(figure, { ...chart, steps });
  });
}

function showCounts(overview) {
  const counts = [
    ["Sessions", formatInteger(overview.sessions)],
    ["Connections", formatInteger(overview.connections)],
    ["Outstanding requests", formatInteger(overview.waiting)],
    ["Watches", formatInteger(overview.watches)],
    ["Znodes", formatInteger(overview.nodes)],
    ["Ephemeral znodes", formatInteger(overview.ephemerals)],
    ["Data size", formatBytes(overview.data_bytes)],
  ];
  renderList($("counts"), counts, elementFactory("div"), (group, [name, value]) => {
    if (!group.firstChild) group.append(elementFactory("dt")(), elementFactory("dd")());
    setText(group.firstChild, name);
    setText(group.lastChild, value);
  });
}

function showClients({ addresses, biggest }) {
  renderList($("top-clients"), biggest, elementFactory("tr"), (row, client) => {
    const numbers = [client.connections, client.requests, client.waiting].map(formatInteger);
    fillRow(row, [client.address, ...numbers, formatLatency(client.slowest_ms)]);
  });
  const others = addresses - biggest.length;
  const more = others ? `and ${formatInteger(others)} more addresses` : "";
  setText($("others"), addresses ? more : "No clients are connected to this server.");
}

/** Shows the headline and the health colour on the page and in the browser tab. */
function showHeadline(level, headline, name) {
  document.body.dataset.level = level;
  setText($("headline"), headline);
  document.title = [headline, name].filter(Boolean).join(" · ");
  const colour = getComputedStyle($("headline"), "::before").borderColor;
  const circle = `<circle cx="8" cy="8" r="6" fill="${colour}"/>`;
  const icon = `<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 16 16">${circle}</svg>`;
  $("icon").href = `data:image/svg+xml,${encodeURIComponent(icon)}`;
}

function show(overview) {
  const name = overview.id === null ? "" : `Server ${overview.id}`;
  showHeadline(overview.level, overview.headline, name);
  const age = `in this role for ${formatDuration(overview.uptime_ms)}`;
  setText($("identity"), [name, overview.version, age].filter(Boolean).join(" · "));
  renderList($("troubles"), overview.troubles, elementFactory("li"), setText);
  showMembers(overview);
  showHistory(overview.history);
  showCounts(overview);
  showClients(overview.clients);
  $("browse").hidden = !overview.has_tree;
  $("overview").hidden = false;
}

let isFetching = false;
let lastResponse = new Date();

async function refresh() {
  if (isFetching) return;
  isFetching = true;
  const overview = await fetch("overview", { signal: AbortSignal.timeout(TIMEOUT_MS) })
    .then((response) => response.json())
    .catch(() => null);
  isFetching = false;
  document.body.toggleAttribute("data-stale", !overview);
  if (overview) {
    lastResponse = new Date();
    show(overview);
  } else {
    const since = lastResponse.toLocaleTimeString();
    showHeadline("bad", `No response from this server since ${since}`, "");
  }
}

setInterval(refresh, POLL_INTERVAL_MS);
// Browsers throttle timers in background tabs, so refresh when the tab becomes visible.
document.addEventListener("visibilitychange", refresh);
refresh();
