// The tables of the overview, and of the page of one node.

import { button } from "./api.js";
import { find, link, make, number, short, size, table, time, update } from "./dom.js";
import { consoleOf, healthOf } from "./health.js";

const SLOTS = 16384;
const ROWS_MAX = 10;

const ranges = (shard) => shard.slots.split(" ").filter((range) => range);
const pageOf = (id, address) => link(`#${id}`, address);

function drawSlots(cluster) {
  const piece = (shard, range) => {
    const [first, last = first] = range.split("-").map(Number);
    const [className, state] = healthOf(cluster, shard);
    const element = Object.assign(make("span", className), { title: `${range}: shard ${short(shard.id)}, ${state}` });
    Object.assign(element.style, { left: `${(100 * first) / SLOTS}%`, width: `${(100 * (last - first + 1)) / SLOTS}%` });
    return element;
  };
  update(find("#slots"), cluster.shards.flatMap((shard) => ranges(shard).map((range) => piece(shard, range))));
}

function describe(cluster, replica) {
  const marks = [replica.is_hidden && "hidden", !replica.votes && "learner"].filter((mark) => mark);
  const answers = cluster.nodes.some((node) => node.id === replica.node && node.answers);
  let state = make("span", "quiet", `lag ${number(replica.lag_entries)}`);
  if (!answers) state = make("span", "bad", "no answer");
  else if (replica.is_quarantined) state = make("span", "risk", "quarantined");
  else if (!replica.is_in_touch) state = make("span", "risk", "no leader");
  return make("div", "", pageOf(replica.node, replica.address), " ", state, marks.map((mark) => make("span", "tag", mark)));
}

export function drawShards(cluster, shards) {
  drawSlots(cluster);
  const memory = ({ replicas }) => {
    const [used, limit] = ["memory_bytes", "memory_limit_bytes"].map((field) => Math.max(...replicas.map((each) => each[field])));
    return used > 0 && (limit ? `${size(used)} of ${size(limit)}` : size(used));
  };
  table("#shards", shards, {
    Shard: (shard) => short(shard.id),
    State: (shard) => make("span", ...healthOf(cluster, shard)),
    Leader: (shard) => shard.leader || make("span", "bad", "none"),
    Slots: (shard) => (ranges(shard).length > 4 ? `${shard.slot_count} in ${ranges(shard).length} ranges` : shard.slots),
    Keys: (shard) => (shard.replicas.some((each) => each.has_copy || each.is_in_touch) ? number(shard.keys) : "unknown"),
    Memory: memory,
    Replicas: (shard) => shard.replicas.filter((each) => each.address !== shard.leader).map((each) => describe(cluster, each)),
  });
}

function state(node) {
  if (!node.answers) return make("span", "bad", "no answer");
  if (node.process?.is_disk_full) return make("span", "bad", "disk full");
  if (node.process?.is_loading) return make("span", "risk", "loading");
  return node.is_draining ? make("span", "risk", "drained") : make("span", "good", "up");
}

export function drawNodes(cluster, nodes) {
  table("#nodes", nodes, {
    Node: (node) => [pageOf(node.id, node.address), " ", make("span", "quiet", `${node.name} ${node.zone}`)],
    Role: (node) => node.role,
    State: state,
    Version: ({ process }) => process?.version,
    Clients: ({ process }) => process && number(process.clients),
    Memory: ({ process }) => process && size(process.memory_bytes - process.cold_bytes),
    ...(nodes.some(({ process }) => process?.cold_bytes) && {
      Cold: ({ process }) => process && size(process.cold_bytes),
      "Cold hits": ({ process }) => process && number(process.cold_hits),
      "Cold loads": ({ process }) =>
        process?.cold_loads > 0 &&
        `${number(process.cold_loads)} of ${number(Math.round(process.cold_load_microseconds / process.cold_loads))} µs`,
    }),
    "Free disk": ({ process }) => process && size(process.disk_free_bytes),
    "": (node) =>
      node.answers && !node.is_draining && [
        cluster.mode === "cluster" && button(cluster, "Drain", "drain", { node: node.id }),
        node.role === "replica" && button(cluster, "Make master", "failover", { node: node.id, role: "master" }),
      ],
  });
}

// The heading of a node's page; without a node, of the overview.
export function drawHeading(cluster, node) {
  find("#node").hidden = !node;
  if (!node) return;
  const started = node.process && `, started at ${time(cluster.time_ms - 1000 * node.process.uptime_seconds)}`;
  const own = node.address !== cluster.answered_by && consoleOf(node) && [" · ", link(consoleOf(node), "its console")];
  update(find("#node"), [
    make("h2", "", `Node ${node.address}`, link("#", "All nodes")),
    make("div", "quiet", make("code", "", node.id), started, own),
  ]);
}

export function drawOperations(cluster, operations) {
  const runs = (operation) => operation.state === "running";
  const bar = ({ done, total }) => Object.assign(make("progress", ""), total && { max: total, value: done });
  const outcome = ({ state, note }) =>
    state === "failed" ? make("strong", "bad", `failed: ${note}`) : make("span", "", `${state} `, make("span", "quiet", note));
  table("#operations", operations.toReversed().filter((each, at) => runs(each) || at < ROWS_MAX), {
    Began: (each) => time(each.began_ms),
    What: (each) => `${each.kind} ${each.subject}`,
    State: (each) => [runs(each) && bar(each), outcome(each)],
    "": (each) => runs(each) && button(cluster, "Cancel", "cancel", { operation: each.id }),
  });
}

export function drawEvents(events, note) {
  table("#events", events.toReversed(), { Time: (each) => time(each.time_ms), What: (each) => each.text }, note);
}

export function drawActivity(slow, refusals, note) {
  const common = { Time: (each) => time(each.time_ms), Node: (each) => each.node, What: (each) => make("code", "", each.what) };
  table("#slow", slow.slice(0, ROWS_MAX), { ...common, ms: (each) => number(each.amount / 1000) }, note);
  const who = { User: (each) => make("code", "", each.who), Count: (each) => number(each.amount) };
  table("#refusals", refusals.slice(0, ROWS_MAX), { ...common, ...who }, note);
}
