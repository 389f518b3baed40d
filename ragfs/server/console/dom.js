// Builds DOM nodes. Strings always become text nodes: the console never parses stored text as HTML.

import {isOutage, RETRY_MS} from "./api.js";

// Creates an element. An attribute "onNAME" adds an event listener. Attributes and children that are false, null or
// undefined are left out.
export function h(tag, attributes, ...children) {
  const element = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) {
    if (name.startsWith("on")) element.addEventListener(name.slice(2), value);
    else if (isPresent(value)) element.setAttribute(name, value === true ? "" : value);
  }
  return fill(element, children);
}

// Replaces the children of `element` and returns it.
export function fill(element, ...children) {
  element.replaceChildren();
  for (const child of children.flat(Infinity)) if (isPresent(child)) element.append(...breakable(child));
  return element;
}

// Wrapping a word takes quadratic time, so a file that is one long word would freeze the tab.
function breakable(child) {
  if (typeof child !== "string" || child.length <= 500) return [child];
  return child.match(/[^]{1,500}/gu).flatMap((part) => /[ \n]/.test(part) ? part : [part, h("wbr", {})]);
}

const isPresent = (value) => value !== false && value !== null && value !== undefined;

const ICONS = {
  directory: "M2 4a1 1 0 0 1 1-1h3l1.5 2H13a1 1 0 0 1 1 1v6a1 1 0 0 1-1 1H3a1 1 0 0 1-1-1z",
  file: "M4.5 2H9l3.5 3.5V13a1 1 0 0 1-1 1h-7a1 1 0 0 1-1-1V3a1 1 0 0 1 1-1zM9 2v3.5h3.5",
  chevron: "M6 4l4 4-4 4",
  theme: "M8 2a6 6 0 0 0 0 12A6 6 0 0 0 8 2zM8 2a6 6 0 0 0 0 12z",
};

export function icon(name) {
  const create = (tag) => document.createElementNS("http://www.w3.org/2000/svg", tag);
  const svg = create("svg");
  svg.setAttribute("viewBox", "0 0 16 16");
  svg.setAttribute("class", `icon ${name}`);
  svg.setAttribute("aria-hidden", "true");
  svg.appendChild(create("path")).setAttribute("d", ICONS[name]);
  return svg;
}

export const card = (title, ...content) => h("section", {class: "card"}, h("h2", {}, title), content);

// An empty state: what is missing, and what the user can do.
export const empty = (title, ...advice) => h("div", {class: "empty"}, h("strong", {}, title), h("p", {}, advice));

export const notice = (...text) => h("p", {class: "notice"}, text);

export const loading = () => h("p", {class: "loading", role: "status"}, "Loading…");

const ERROR_TITLES = {400: "Invalid request", 403: "Access denied", 404: "Not found"};

export function failure(error, retry) {
  return h("div", {class: "empty failure", role: "alert"},
    h("strong", {}, ERROR_TITLES[error.status] ?? "The request failed"),
    h("p", {}, error.message),
    h("button", {onclick: retry}, "Try again"));
}

// Returns an element that shows the result of `load`, or its error with a button to try again. With `retries`, it also
// tries again by itself during an outage of the server, so `load` must then have no effect on the server.
export function deferred(load, {retries = false} = {}) {
  const element = h("div", {class: "stack"});
  let timer;
  const attempt = async () => {
    try {
      fill(element, await load());
    } catch (error) {
      // An unchanged error stays, so that its button keeps the focus and a screen reader does not repeat it.
      if (element.querySelector(".failure p")?.textContent !== error.message) fill(element, failure(error, run));
      if (retries && isOutage(error)) timer = setTimeout(() => element.isConnected && attempt(), RETRY_MS);
    }
  };
  const run = () => {
    clearTimeout(timer);
    fill(element, loading());
    attempt();
  };
  run();
  return element;
}

// `columns` maps each heading to the CSS class of its column.
export function table(columns, rows) {
  const classes = Object.values(columns);
  return h("table", {class: "rows"},
    h("thead", {}, h("tr", {}, Object.keys(columns).map((name, i) => h("th", {class: classes[i]}, name)))),
    h("tbody", {}, rows.map((cells) => h("tr", {}, cells.map((cell, i) => h("td", {class: classes[i]}, cell))))));
}
