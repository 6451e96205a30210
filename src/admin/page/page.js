// Polls /overview and renders it. Clients control some strings, so never insert them as HTML.
import { showChart } from "./chart.js";
import {
  $,
  TIMEOUT_MS,
  UNKNOWN,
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
const COMPACT = new Intl.NumberFormat("en", { notation: "compact" });

/** The first cell is the row header. A cell is a text, or a link as { text, href }. */
function fillRow(row, cells) {
  cells.forEach((content, i) => {
    if (!row.cells[i]) row.append(elementFactory(i ? "td" : "th")());
    const cell = row.cells[i];
    const { text = content, href } = content;
    if (href !== cell.firstElementChild?.getAttribute("href")) {
      cell.replaceChildren(href ? Object.assign(elementFactory("a")(), { href }) : "");
    }
    setText(cell.firstElementChild ?? cell, text);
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
      member.page ? { text: member.host, href: member.page } : member.host,
      member.does,
      member.zxid ?? UNKNOWN,
      member.behind === null ? UNKNOWN : formatInteger(member.behind),
      member.heard_ms === null ? UNKNOWN : formatDuration(member.heard_ms),
    ]);
  });
  const leader = overview.members.find((member) => member.does === "leader");
  $("hint").hidden = !leader || leader.is_me;
  $("leader").hidden = !overview.leader_page;
  if (overview.leader_page) $("leader").href = overview.leader_page;
}

function showHistory({ step_seconds: stepSeconds, transactions, reads, writes, fsyncs }) {
  const perSecond = (counts) => counts.map((count) => count / stepSeconds);
  const latency = { format: formatLatency, formatAxis: (n) => (n ? `${formatInteger(n)} ms` : "0") };
  const charts = [
    {
      title: "Requests per second",
      lines: [
        ["ensemble writes", perSecond(transactions)],
        ["this server's reads", perSecond(reads.count)],
      ],
      format: formatNumber,
      formatAxis: (n) => COMPACT.format(n),
    },
    {
      title: "This server's request latency (p99)",
      lines: [["writes", writes.slow_ms], ["reads", reads.slow_ms]],
      ...latency,
    },
    { title: "This server's fsync latency (p99)", lines: [["", fsyncs.slow_ms]], ...latency },
  ];
  renderList($("charts"), charts, elementFactory("figure"), (figure, chart) => {
    showChart(figure, { ...chart, stepSeconds });
  });
}

function showValues(list, values) {
  renderList(list, values, elementFactory("div"), (group, [name, value]) => {
    if (!group.firstChild) group.append(elementFactory("dt")(), elementFactory("dd")());
    setText(group.firstChild, name);
    setText(group.lastChild, value);
  });
}

function showCounts(overview) {
  showValues($("counts"), [
    ["Sessions", formatInteger(overview.sessions)],
    ["Znodes", formatInteger(overview.nodes)],
    ["Ephemeral znodes", formatInteger(overview.ephemerals)],
    ["Data size", formatBytes(overview.data_bytes)],
  ]);
  showValues($("own-counts"), [
    ["Connections", formatInteger(overview.connections)],
    ["Outstanding requests", formatInteger(overview.waiting)],
    ["Watches", formatInteger(overview.watches)],
  ]);
}

function showResources(resources) {
  const size = (bytes) => (bytes === null ? UNKNOWN : formatBytes(bytes));
  const limit = resources.memory_limit_bytes;
  showValues($("resources"), [
    [limit ? `Memory, of ${size(limit)}` : "Memory", size(resources.memory_bytes)],
    ["Free in dataDir", size(resources.data_dir_free_bytes)],
    ["Free in dataLogDir", size(resources.log_dir_free_bytes)],
  ]);
}

const requestRate = (load) => load.reads_per_second + load.writes_per_second;

/** Rows of rates after the `leading` cells, each with a bar for its share of the requests. */
function showLoads(body, loads, leading) {
  const total = loads.reduce((sum, load) => sum + requestRate(load), 0);
  body.parentElement.hidden = loads.length === 0;
  renderList(body, loads, elementFactory("tr"), (row, load) => {
    const rates = [load.reads_per_second, load.writes_per_second].map(formatNumber);
    fillRow(row, [...leading(load), ...rates, `${formatBytes(load.bytes_per_second)}/s`]);
    row.style.setProperty("--share", `${(100 * requestRate(load)) / (total || 1)}%`);
  });
}

function showClients({ addresses, biggest }) {
  showLoads($("top-clients"), biggest, (client) => [
    client.address,
    formatInteger(client.connections),
    formatInteger(client.waiting),
  ]);
  const others = addresses - biggest.length;
  const more = others ? `and ${formatInteger(others)} more addresses` : "";
  setText($("others"), addresses ? more : "No clients are connected to this server.");
}

function showPaths({ paths, hidden_paths }) {
  showLoads($("hot-paths"), paths, (load) => [load.path]);
  const hidden = requestRate(hidden_paths);
  const notes = [
    paths.some(({ path }) => path.endsWith("/*")) && "* stands for other znodes below that path.",
    hidden && `Not shown: ${formatNumber(hidden)} requests/s for znodes that you may not read.`,
    !hidden && !paths.length && "No requests for znodes.",
  ];
  setText($("path-notes"), notes.filter(Boolean).join(" "));
}

function showElections(elections) {
  $("recent-elections").hidden = elections.length === 0;
  renderList($("past-elections"), elections, elementFactory("tr"), (row, election) => {
    const { cause, ago_ms, leader, epoch, took_ms } = election;
    const took = took_ms < 10_000 ? formatLatency(took_ms) : formatDuration(took_ms);
    row.dataset.healthy = leader !== undefined;
    fillRow(
      row,
      leader === undefined
        ? ["in progress", cause, UNKNOWN, UNKNOWN, UNKNOWN]
        : [
            `${formatDuration(ago_ms)} ago`,
            cause,
            `${leader}`,
            `${epoch}`,
            took_ms === null ? "no vote" : took,
          ],
    );
  });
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
  renderList($("troubles"), overview.troubles, elementFactory("li"), (item, text) => {
    item.classList.toggle("notice", overview.notices.includes(text));
    setText(item, text);
  });
  showMembers(overview);
  showHistory(overview.history);
  showCounts(overview);
  showResources(overview.resources);
  showClients(overview.clients);
  showPaths(overview);
  if (overview.elections) showElections(overview.elections);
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
