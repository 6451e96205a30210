// The znode browser. The URL fragment holds the path of the znode to show.
import {
  $,
  TIMEOUT_MS,
  elementFactory,
  formatBytes,
  formatInteger,
  renderList,
  setText,
} from "./parts.js";

const PERMISSIONS = [["read", 1], ["write", 2], ["create", 4], ["delete", 8], ["admin", 16]];
const ALL = 31;
/** The width of a line in the hex dump. */
const BYTES_PER_LINE = matchMedia("(min-width: 40rem)").matches ? 16 : 8;

/** The Authorization header. It is kept only in memory, until the page is closed. */
let authorization = null;
/** The first name on the next page of children, or null on the last page. */
let next = null;

function currentPath() {
  try {
    return decodeURIComponent(location.hash.slice(1)) || "/";
  } catch {
    return "/";
  }
}

const fragment = (path) => `#${path.split("/").map(encodeURIComponent).join("/")}`;
const child = (path, name) => (path === "/" ? `/${name}` : `${path}/${name}`);
const date = (ms) => new Date(ms).toLocaleString("sv");

/** Returns the znode, or an object with an `error` message. */
async function read(path, from) {
  const headers = authorization ? { Authorization: authorization } : {};
  const signal = AbortSignal.timeout(TIMEOUT_MS);
  try {
    const query = new URLSearchParams({ path, from });
    const response = await fetch(`node?${query}`, { headers, signal });
    const isJson = response.headers.get("Content-Type") === "application/json";
    return isJson ? await response.json() : { error: await response.text() };
  } catch {
    return { error: "No response from this server" };
  }
}

function link(element, path, text) {
  element.href = fragment(path);
  setText(element, text);
}

const linkItem = () => {
  const item = elementFactory("li")();
  item.append(elementFactory("a")());
  return item;
};

/** A hex dump with offsets and an ASCII column. */
function hexDump(hex) {
  const lines = [];
  for (let at = 0; at < hex.length; at += 2 * BYTES_PER_LINE) {
    const numbers = hex.slice(at, at + 2 * BYTES_PER_LINE).match(/../g);
    const codes = numbers.map((number) => parseInt(number, 16));
    const ascii = codes.map((code) => (code > 31 && code < 127 ? String.fromCharCode(code) : "."));
    const offset = (at / 2).toString(16).padStart(4, "0");
    lines.push(`${offset}  ${numbers.join(" ").padEnd(3 * BYTES_PER_LINE)} ${ascii.join("")}`);
  }
  return lines.join("\n");
}

function showData(data, size) {
  $("data-section").hidden = size === 0;
  if (size === 0) return;
  setText($("data"), data.text ?? hexDump(data.hex));
  const length = data.hex ? data.hex.length / 2 : new TextEncoder().encode(data.text).length;
  const note = `Showing the first ${formatBytes(length)} of ${formatBytes(size)}.`;
  setText($("truncated"), length < size ? note : "");
}

function showDetails({ acl, stat }) {
  const entries = acl.map(({ who, rights }) => {
    const granted = PERMISSIONS.filter(([, bit]) => rights & bit).map(([name]) => name);
    return `${who}: ${rights === ALL ? "all permissions" : granted.join(", ") || "no permissions"}`;
  });
  const versions = [
    `data ${stat.version}`,
    `children ${stat.children_version}`,
    `ACL ${stat.acl_version}`,
  ];
  const details = [
    ["Created", `${date(stat.created)}, czxid ${stat.created_by}`],
    ["Data modified", `${date(stat.changed)}, mzxid ${stat.changed_by}`],
    ["Children modified", `pzxid ${stat.children_changed_by}`],
    ["Versions", versions.join(", ")],
    ["ACL", entries.join("\n")],
  ];
  renderList($("details"), details, elementFactory("div"), (group, [name, value]) => {
    if (!group.firstChild) group.append(elementFactory("dt")(), elementFactory("dd")());
    setText(group.firstChild, name);
    setText(group.lastChild, value);
  });
}

/** Appends `names` to the `known` names that are already shown. */
function showChildren(path, names, known) {
  renderList($("children"), [...known, ...names], linkItem, (item, name) => {
    link(item.firstChild, child(path, name), name);
  });
  $("more").hidden = next === null;
}

function show(path, node) {
  const names = path.split("/").slice(1, -1);
  const parents = names.map((name, i) => [`/${names.slice(0, i + 1).join("/")}`, name]);
  const breadcrumbs = path === "/" ? [] : [["/", "Root"], ...parents];
  renderList($("parents"), breadcrumbs, linkItem, (item, parent) => {
    link(item.firstChild, ...parent);
  });
  setText($("name"), path === "/" ? "/" : path.slice(path.lastIndexOf("/") + 1));
  document.title = path;
  setText($("problem"), node.error ?? "");
  $("node").hidden = Boolean(node.error);
  if (node.error) return;
  const { stat, data, children } = node;
  next = node.next;
  const kind = node.kind[0].toUpperCase() + node.kind.slice(1);
  const size = data ? formatBytes(stat.bytes) : "no data";
  // Built-in znodes such as the root have no modification time.
  const modified = stat.changed ? `modified ${date(stat.changed)}` : "";
  setText($("summary"), [kind, size, modified].filter(Boolean).join(" · "));
  showDetails(node);
  showData(data, stat.bytes);
  const count = formatInteger(stat.children);
  setText($("children-heading"), stat.children ? `Children: ${count}` : "No children");
  $("jump").hidden = next === null && $("from").value === "";
  showChildren(path, children, []);
}

/** Loads the znode in the URL fragment, with its children starting at the name `from`. */
async function load(from = "") {
  const path = currentPath();
  const node = await read(path, from);
  // The user may have navigated away during the request.
  if (path === currentPath()) show(path, node);
}

async function navigate() {
  $("from").value = "";
  await load();
  $("name").focus();
  scrollTo(0, 0);
}

async function showMore() {
  const path = currentPath();
  const node = await read(path, next);
  if (path !== currentPath()) return;
  setText($("problem"), node.error ?? "");
  if (node.error) return;
  const known = Array.from($("children").children, (item) => item.textContent);
  next = node.next;
  showChildren(path, node.children, known);
  $("children").children[known.length]?.firstChild.focus();
}

/** Header values are byte strings, so encode the text as UTF-8 first. */
const asBytes = (text) => String.fromCharCode(...new TextEncoder().encode(text));

function logIn(event) {
  event.preventDefault();
  const user = $("user").value;
  authorization = asBytes(`digest ${user}:${$("password").value}`);
  $("password").value = "";
  setText($("login-status"), `Logged in as ${user}`);
  $("login").open = false;
  load();
}

$("plaintext-warning").hidden = location.protocol === "https:";
$("login-form").addEventListener("submit", logIn);
$("jump").addEventListener("submit", (event) => {
  event.preventDefault();
  load($("from").value);
});
$("more").addEventListener("click", showMore);
addEventListener("hashchange", navigate);
load();
