// The console asks its node once a second, and draws the answer. All data goes into text nodes, never into markup.

const SLOTS = 16384;
const POINTS = 120;
const ROWS_MAX = 10;

const find = (selector) => document.querySelector(selector);
const short = (id) => id.slice(0, 8);
const number = (value) => Math.round(value).toLocaleString("en");
const time = (ms) => new Date(ms).toLocaleTimeString();

// The login lives in this variable alone: closing the page logs out.
let authorization = "";
let cluster = null;
const history = { rate: [], latency: [] };

function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(bytes || 1) / 10));
  return `${(bytes / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

function make(tag, className, ...children) {
  const element = Object.assign(document.createElement(tag), { className });
  element.append(...children.flat().filter((child) => child));
  return element;
}

// Changes only what differs, so that focus, selected text and a click that has begun survive.
function update(parent, children) {
  children.forEach((child, at) => {
    const old = parent.children[at];
    if (!old) parent.append(child);
    else if (old.tagName === "TR" && child.tagName === "TR") update(old, [...child.children]);
    else if (!old.isEqualNode(child)) old.replaceWith(child);
  });
  while (parent.children.length > children.length) parent.lastChild.remove();
}

// `columns` has a function for each heading, which makes the cell of an item.
function table(selector, items, columns, note = "") {
  const cell = (item, [heading, content]) => {
    const element = make("td", "", make("div", "", content(item)));
    element.dataset.label = heading;
    return element;
  };
  const rows = items.map((item) => make("tr", "", Object.entries(columns).map((column) => cell(item, column))));
  if (rows.length) rows.unshift(make("tr", "", Object.keys(columns).map((heading) => make("th", "", heading))));
  if (note || !rows.length) rows.push(make("caption", "", note || "None."));
  update(find(selector), rows);
}

async function call(name, request = {}, timeoutMs = 90000) {
  const headers = { "content-type": "application/json", ...(authorization && { authorization }) };
  const options = { method: "POST", headers, body: JSON.stringify(request), signal: AbortSignal.timeout(timeoutMs) };
  const response = await fetch(`api/${name}`, options);
  if (!response.ok) throw new Error(await response.text(), { cause: response.status });
  return response.json();
}

const may = (name) => cluster.allowed_calls.includes(name);

function ask(text, canConfirm) {
  const dialog = find("dialog");
  find("#question").textContent = text;
  find("#confirm").hidden = !canConfirm;
  dialog.returnValue = "no";
  dialog.showModal();
  return new Promise((resolve) => (dialog.onclose = () => resolve(dialog.returnValue === "yes")));
}

// A dry run says what a change would do, before the operator confirms it.
async function change(name, request) {
  try {
    const { steps } = await call(name, { ...request, dry_run: true });
    const text = steps.length ? `This will:\n${steps.join("\n")}` : "There is nothing to do.";
    if (await ask(text, steps.length > 0)) await call(name, request);
  } catch (error) {
    await ask(error.message, false);
  }
}

function button(label, name, request) {
  // With the value, `update` tells the buttons of two nodes apart.
  const parts = { name, value: JSON.stringify(request), onclick: () => change(name, request) };
  return may(name) && Object.assign(make("button", "", label), parts);
}

function verdict(className, text, lines) {
  if (find("#verdict").textContent !== text) Object.assign(find("#verdict"), { className, textContent: text });
  update(find("#problems"), lines.map((line) => make("li", "", line)));
  document.title = `Cairn: ${text}`;
}

function drawHealth() {
  const lines = cluster.problems.map((problem) => [make("strong", "", `${problem.text}: `), problem.advice]);
  for (const { text, advice, nodes } of cluster.warnings) {
    lines.push([make("strong", "", `Warning${nodes.length ? ` on ${nodes.join(", ")}` : ""}: ${text}: `), advice]);
  }
  if (!lines.length) verdict("good", "All is well", lines);
  else if (!cluster.problems.length) verdict("good", "Clients are served, but the configuration has warnings", lines);
  else if (cluster.problems[0].is_outage) verdict("bad", "Some clients get errors", lines);
  else verdict("risk", "Clients are served, but something needs you", lines);
  find("#where").textContent = `${cluster.mode}, seen from ${cluster.answered_by}`;
  for (const name of ["hotkeys", "bigkeys"]) find(`#${name}`).hidden = !may(name);
  find("#rebalance").hidden = !may("rebalance") || cluster.mode !== "cluster";
}

function plot(name, value, text) {
  const values = (history[name] = [...history[name], value].slice(-POINTS));
  const top = Math.max(1, ...values);
  const points = values.map((each, at) => `${POINTS + 1 - values.length + at},${39 - (37 * each) / top}`);
  find(`#${name}-line`).setAttribute("points", points.join(" "));
  find(`#${name}`).textContent = text;
}

// Counts only processes that have answered both times.
function drawLoad(before) {
  const growth = (field) =>
    cluster.nodes.reduce((sum, { process }) => {
      const old = process && before.nodes.find((node) => node.process?.run_id === process.run_id);
      return sum + (old ? Math.max(0, process[field] - old.process[field]) : 0);
    }, 0);
  const rate = (growth("commands") * 1000) / Math.max(1, cluster.time_ms - before.time_ms);
  const latency = growth("command_microseconds") / Math.max(1, growth("commands"));
  plot("rate", rate, number(rate));
  plot("latency", latency, `${latency.toFixed(1)} µs`);
}

function coloured(shard, className) {
  const element = make("span", className);
  const at = cluster.shards.findIndex(({ id }) => id === shard);
  element.style.background = at < 0 ? "var(--line)" : `oklch(68% .13 ${250 + at * 137})`;
  return element;
}

function drawShards() {
  const piece = (shard, range) => {
    const [first, last = first] = range.split("-").map(Number);
    const element = Object.assign(coloured(shard.id, ""), { title: `${range}: ${shard.leader}` });
    Object.assign(element.style, { left: `${(100 * first) / SLOTS}%`, width: `${(100 * (last - first + 1)) / SLOTS}%` });
    return element;
  };
  const ranges = (shard) => shard.slots.split(" ").filter((range) => range);
  update(find("#slots"), cluster.shards.flatMap((shard) => ranges(shard).map((range) => piece(shard, range))));
  const lag = (copy) => (copy.is_in_touch ? make("span", "quiet", `lag ${copy.lag_entries}`) : make("span", "bad", "away"));
  const copies = (shard) => shard.replicas.filter((copy) => copy.address !== shard.leader);
  table("#shards", cluster.shards, {
    Shard: (shard) => [coloured(shard.id, "dot"), short(shard.id)],
    Leader: (shard) => shard.leader || make("span", "bad", "none"),
    Slots: (shard) => (ranges(shard).length > 4 ? `${shard.slot_count} in ${ranges(shard).length} ranges` : shard.slots),
    Keys: (shard) => number(shard.keys),
    Copies: (shard) => copies(shard).map((copy) => make("div", "", `${copy.address} `, lag(copy))),
  });
}

function state(node) {
  if (!node.answers) return make("span", "bad", "no answer");
  if (node.process?.is_loading) return make("span", "risk", "loading");
  return node.is_draining ? make("span", "risk", "drained") : make("span", "good", "up");
}

function drawNodes() {
  table("#nodes", cluster.nodes, {
    Node: (node) => [`${node.address} `, make("span", "quiet", `${node.name} ${node.zone}`)],
    Role: (node) => [coloured(node.shard, "dot"), node.role],
    State: state,
    Version: ({ process }) => process?.version,
    Clients: ({ process }) => process && number(process.clients),
    Memory: ({ process }) => process && size(process.memory_bytes),
    "Free disk": ({ process }) => process && size(process.disk_free_bytes),
    "": (node) =>
      node.answers && !node.is_draining && [
        cluster.mode === "cluster" && button("Drain", "drain", { node: node.id }),
        node.role === "replica" && button("Make master", "failover", { node: node.id }),
      ],
  });
}

function drawOperations() {
  const runs = (operation) => operation.state === "running";
  const bar = ({ done, total }) => Object.assign(make("progress", ""), total && { max: total, value: done });
  table("#operations", cluster.operations.toReversed().filter((each, at) => runs(each) || at < ROWS_MAX), {
    Began: (each) => time(each.began_ms),
    What: (each) => `${each.kind} ${each.subject}`,
    State: (each) => [runs(each) && bar(each), `${each.state} `, make("span", "quiet", each.note)],
    "": (each) => runs(each) && button("Cancel", "cancel", { operation: each.id }),
  });
}

async function drawActivity() {
  const { slow_commands = [], refusals = [] } = may("activity") ? await call("activity", {}, 5000) : {};
  const note = may("activity") ? "" : "Your user may not see these.";
  const common = { Time: (each) => time(each.time_ms), Node: (each) => each.node, What: (each) => make("code", "", each.what) };
  table("#slow", slow_commands.slice(0, ROWS_MAX), { ...common, ms: (each) => number(each.amount / 1000) }, note);
  const who = { User: (each) => make("code", "", each.who), Count: (each) => number(each.amount) };
  table("#refusals", refusals.slice(0, ROWS_MAX), { ...common, ...who }, note);
}

async function search(name, columns) {
  find(`#${name}`).disabled = true;
  const { keys, gaps } = await call(name).catch((error) => ({ keys: [], gaps: [error.message] }));
  table(`#${name}-found`, keys, { Key: (key) => make("code", "", key.name), ...columns, Node: (key) => key.node }, gaps.join(" "));
  find(`#${name}`).disabled = false;
}

// Returns when the form is sent.
async function logIn(refusal) {
  const show = (isShown) => {
    find("#login").hidden = !isShown;
    find("main").hidden = isShown;
  };
  find("#refusal").textContent = refusal;
  show(true);
  find("#password").focus();
  await new Promise((resolve) => (find("#login").onsubmit = (event) => resolve(event.preventDefault())));
  const both = new TextEncoder().encode(`${find("#user").value}:${find("#password").value}`);
  authorization = `Basic ${btoa(String.fromCharCode(...both))}`;
  find("#password").value = "";
  show(false);
}

async function refresh() {
  const before = cluster;
  cluster = await call("status", {}, 5000);
  find("main").className = "";
  find("#change-user").hidden = false;
  if (before) drawLoad(before);
  for (const draw of [drawHealth, drawShards, drawNodes, drawOperations]) draw();
  await drawActivity();
}

find("#rebalance").onclick = () => change("rebalance", {});
find("#hotkeys").onclick = () => search("hotkeys", { µs: (key) => number(key.amount) });
find("#bigkeys").onclick = () => search("bigkeys", { Type: (key) => key.kind, Size: (key) => size(key.amount) });
// A new page forgets the login and all that it has shown.
find("#change-user").onclick = () => location.assign("?login");

if (location.search === "?login") await logIn("");
for (;;) {
  try {
    await refresh();
  } catch (error) {
    if (error.cause === 401 || error.cause === 403) {
      await logIn(authorization || error.cause === 403 ? error.message : "");
      continue;
    }
    find("main").className = "stale";
    verdict("bad", "This node does not answer", [`${error.message}. The console of another node may.`]);
  }
  await new Promise((resolve) => setTimeout(resolve, 1000));
}
