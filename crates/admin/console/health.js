// The verdict and the problems. Colour means health: "good", "risk" (no spare voter, or no answer) or "bad" (an outage).

import { button, may } from "./api.js";
import { find, link, make, update } from "./dom.js";

export function healthOf(cluster, shard) {
  const problem = cluster.problems.find((found) => found.shard === shard.id);
  if (!problem) return ["good", "up"];
  return problem.is_outage ? ["bad", "down"] : ["risk", "at risk"];
}

function verdict(className, text, lines) {
  if (find("#verdict").textContent !== text) Object.assign(find("#verdict"), { className, textContent: text });
  update(find("#problems"), lines.map((line) => make("li", "", line)));
  document.title = `Cairn: ${text}`;
}

function remedy(cluster, { call, node }) {
  if (call === "replace") return button(cluster, "Replace…", call, { node });
  // A replicated server continues from the node that is named.
  const survivor = cluster.mode === "cluster" ? "" : cluster.answered_by;
  return call === "recover" && button(cluster, "Recover…", call, { node: survivor, force: true });
}

// Advice has commands between backticks.
const advise = (advice) => advice.split("`").map((part, at) => (at % 2 ? make("code", "", part) : part));

export function drawHealth(cluster) {
  const lines = cluster.problems.map((problem) => [
    make("strong", problem.is_outage ? "bad" : "", `${problem.text}: `),
    ...advise(problem.advice),
    remedy(cluster, problem),
  ]);
  for (const { text, advice, nodes } of cluster.warnings) {
    lines.push([make("strong", "", `Warning${nodes.length ? ` on ${nodes.join(", ")}` : ""}: ${text}: `), ...advise(advice)]);
  }
  if (!lines.length) verdict("good", "All is well", lines);
  else if (!cluster.problems.length) verdict("good", "Clients are served, but the configuration has warnings", lines);
  else if (cluster.problems[0].is_outage) verdict("bad", "Some clients get errors", lines);
  else verdict("risk", "Clients are served, but something needs you", lines);
  find("#where").textContent = `${cluster.mode}, seen from ${cluster.answered_by}`;
  for (const name of ["hotkeys", "bigkeys"]) find(`#${name}`).hidden = !may(cluster, name);
  find("#rebalance").hidden = !may(cluster, "rebalance") || cluster.mode !== "cluster";
}

// The address of a node's console, if it has one.
export function consoleOf({ address, process }) {
  if (!process?.http_port) return "";
  return `http${process.has_tls_http ? "s" : ""}://${address.replace(/:\d+$/, "")}:${process.http_port}/`;
}

// `cluster` is the last status, if there was one.
export function drawFailure(cluster, error) {
  const others = (cluster?.nodes ?? []).filter((node) => node.address !== cluster.answered_by && consoleOf(node));
  const links = others.flatMap((node) => [" ", link(consoleOf(node), node.address)]);
  const advice = links.length ? ["Open the console of another node:", ...links] : "Open the console of another node.";
  verdict("bad", error.cause ? "This node has no status" : "This node does not answer", [error.message, advice]);
}
