// Calls the admin API of the node, with the operator's login and confirmation.

import { find, make } from "./dom.js";

// The login lives in this variable alone: closing the page logs out.
let authorization = "";

export const isLoggedIn = () => authorization !== "";
export const may = (cluster, name) => cluster.allowed_calls.includes(name);

export async function call(name, request = {}, timeoutMs = 90000) {
  const headers = { "content-type": "application/json", ...(authorization && { authorization }) };
  const options = { method: "POST", headers, body: JSON.stringify(request), signal: AbortSignal.timeout(timeoutMs) };
  const response = await fetch(`api/${name}`, options);
  if (!response.ok) throw new Error((await response.text()).trim(), { cause: response.status });
  return response.json();
}

// Returns when the form is sent.
export async function logIn(refusal) {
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

// `confirm` is the label of the button that makes the result true. Without it, the dialog can only be closed.
function ask(text, { confirm = "", hasInput = false, className = "" } = {}) {
  const dialog = find("dialog");
  Object.assign(find("#question"), { textContent: text, className });
  Object.assign(find("#confirm"), { textContent: confirm, hidden: !confirm });
  Object.assign(find("#answer"), { value: "", hidden: !hasInput, required: hasInput });
  dialog.returnValue = "no";
  dialog.showModal();
  find(hasInput ? "#answer" : "#close").focus();
  return new Promise((resolve) => (dialog.onclose = () => resolve(dialog.returnValue === "yes")));
}

// A dry run says what a change would do, before the operator confirms it.
export async function change(name, request) {
  if (name === "replace") {
    if (!(await ask("Start an empty node, and enter its host and port:", { confirm: "Next", hasInput: true }))) return;
    request = { ...request, by: find("#answer").value.trim() };
  }
  try {
    const { steps } = await call(name, { ...request, dry_run: true });
    if (!steps.length) await ask("There is nothing to do.");
    else if (await ask(`This will:\n${steps.join("\n")}`, { confirm: "Do it" })) await call(name, request);
  } catch (error) {
    await ask(error.message, { className: "bad" });
  }
}

// No button, if the user may not make the call.
export function button(cluster, label, name, request) {
  // With the value, `update` tells the buttons of two nodes apart.
  const parts = { name, value: JSON.stringify(request), onclick: () => change(name, request) };
  return may(cluster, name) && Object.assign(make("button", "", label), parts);
}
