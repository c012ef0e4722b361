// Asks the node once a second, and draws the answer: for all nodes, or for the node whose id is the fragment of the URL.

import { call, change, isLoggedIn, logIn, may } from "./api.js";
import { drawCharts } from "./charts.js";
import { find, make, number, size, table } from "./dom.js";
import { drawFailure, drawHealth } from "./health.js";
import { drawActivity, drawEvents, drawHeading, drawNodes, drawOperations, drawShards } from "./tables.js";

const TIMEOUT_MS = 5000;

let cluster = null;

const selected = () => cluster.nodes.find((node) => `#${node.id}` === location.hash);
const isAbout = (node, text) => !node || text.split(/[ ,]+|: /).includes(node.address);
const missingPermission = (name) => (may(cluster, name) ? "" : `Your user lacks the permission admin|${name}.`);

function drawStatus() {
  const node = selected();
  drawHealth(cluster);
  drawHeading(cluster, node);
  drawShards(cluster, cluster.shards.filter((shard) => shard.replicas.some((replica) => isAbout(node, replica.address))));
  drawNodes(cluster, node ? [node] : cluster.nodes);
  drawOperations(cluster, cluster.operations.filter((operation) => isAbout(node, operation.subject)));
}

async function refreshHistory() {
  const [node, note] = [selected(), missingPermission("history")];
  const { events = [], samples = [] } = note ? {} : await call("history", { node: node?.id ?? "" }, TIMEOUT_MS);
  drawCharts(samples, cluster.time_ms);
  drawEvents(events.filter((event) => isAbout(node, event.text)), note);
}

async function refreshActivity() {
  const [node, note] = [selected(), missingPermission("activity")];
  const { slow_commands = [], refusals = [], gaps = [] } = note ? {} : await call("activity", {}, TIMEOUT_MS);
  const shown = (incidents) => incidents.filter((incident) => isAbout(node, incident.node));
  drawActivity(shown(slow_commands), shown(refusals), note || gaps.filter((gap) => isAbout(node, gap)).join(" "));
}

async function refresh() {
  cluster = await call("status", {}, TIMEOUT_MS);
  find("main").className = "";
  find("#change-user").hidden = false;
  drawStatus();
  // The verdict is about the cluster, so these errors stay in their own sections.
  await Promise.all([
    refreshHistory().catch((error) => drawEvents([], error.message)),
    refreshActivity().catch((error) => drawActivity([], [], error.message)),
  ]);
}

async function search(name, columns) {
  find(`#${name}`).disabled = true;
  const found = await call(name).catch((error) => ({ keys: [], gaps: [error.message] }));
  const { keys, gaps } = found;
  table(`#${name}-found`, keys, { Key: (key) => make("code", "", key.name), ...columns, Node: (key) => key.node }, gaps.join(" "));
  find(`#${name}`).disabled = false;
  return found;
}

function drawCrossShard({ cross_shard = [] }) {
  find("#cross-shard").hidden = !cross_shard.length;
  table("#cross-shard", cross_shard, {
    "Crossing shards": (keys) => make("code", "", keys.prefixes),
    Transactions: (keys) => number(keys.transactions),
    "With a hash tag": (keys) => make("code", "", keys.with_hash_tag),
  });
}

find("#rebalance").onclick = () => change("rebalance", {});
find("#hotkeys").onclick = () => search("hotkeys", { µs: (key) => number(key.amount) }).then(drawCrossShard);
find("#bigkeys").onclick = () => search("bigkeys", { Type: (key) => key.kind, Size: (key) => size(key.amount) });
// A new page forgets the login and all that it has shown.
find("#change-user").onclick = () => location.assign("?login");
onhashchange = () => {
  scrollTo(0, 0);
  if (cluster) drawStatus();
};

if (location.search === "?login") await logIn("");
for (;;) {
  try {
    await refresh();
  } catch (error) {
    if (error.cause === 401 || error.cause === 403) {
      await logIn(isLoggedIn() || error.cause === 403 ? error.message : "");
      continue;
    }
    find("main").className = "stale";
    drawFailure(cluster, error);
  }
  await new Promise((resolve) => setTimeout(resolve, 1000));
}
