// Builds and formats what the page shows. All data goes into text nodes, never into markup.

export const find = (selector) => document.querySelector(selector);
export const short = (id) => id.slice(0, 8);
export const number = (value) => Math.round(value).toLocaleString("en");

// A time of another day comes with its date.
export function time(ms) {
  const date = new Date(ms);
  return date.toDateString() === new Date().toDateString() ? date.toLocaleTimeString() : date.toLocaleString();
}

export function size(bytes) {
  const power = Math.min(4, Math.floor(Math.log2(Math.max(1, bytes)) / 10));
  return `${(bytes / 1024 ** power).toFixed(power ? 1 : 0)} ${["B", "KiB", "MiB", "GiB", "TiB"][power]}`;
}

export function make(tag, className, ...children) {
  const element = Object.assign(document.createElement(tag), { className });
  element.append(...children.flat().filter((child) => child));
  return element;
}

export const link = (href, text) => Object.assign(make("a", "", text), { href });

// Changes only what differs, so that focus, selected text and a click that has begun survive.
export function update(parent, children) {
  children.forEach((child, at) => {
    const old = parent.children[at];
    if (!old) parent.append(child);
    else if (old.tagName === "TR" && child.tagName === "TR") update(old, [...child.children]);
    else if (!old.isEqualNode(child)) old.replaceWith(child);
  });
  while (parent.children.length > children.length) parent.lastChild.remove();
}

// `columns` has a function for each heading, which makes the cell of an item.
export function table(selector, items, columns, note = "") {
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
