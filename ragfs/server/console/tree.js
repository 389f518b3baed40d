// The directory tree beside the files, with the keys of the ARIA tree pattern. Directories load when they are expanded.

import * as api from "./api.js";
import {fill, h, icon} from "./dom.js";
import {summary} from "./markdown.js";
import {chain, display, linkTo, nameOf, parentOf, pathOf} from "./paths.js";
import {go} from "./visits.js";

const MAX_CHILDREN = 200;

export class Tree {
  element = h("div", {role: "tree", "aria-label": "Directories", onkeydown: (event) => this.#onKey(event)});
  #root;
  #listings = new Map();  // of the expanded directories: path -> {entries: [{path, isDir, abstract}], note}
  #selected = null;

  constructor(root) {
    this.#root = root;
  }

  // Selects `path` and expands the directories that lead to it.
  async reveal(path, isDir) {
    this.#selected = path;
    const paths = chain(this.#root, path);
    const directories = isDir || paths.length === 1 ? paths : paths.slice(0, -1);
    // The innermost directory is loaded again, so that the tree agrees with the page beside it.
    await Promise.all(directories.filter((each) => each === directories.at(-1) || !this.#listings.has(each))
      .map((each) => this.#load(each)));
    for (const each of paths.slice(1)) {
      // A hidden file, or an entry beyond MAX_CHILDREN, is not in its parent's listing.
      const entries = this.#listings.get(parentOf(each))?.entries;
      if (entries?.every((entry) => entry.path !== each)) entries.push({path: each, isDir: each !== path || isDir});
    }
    this.#render();
    const item = this.#itemOf(this.#selected);
    const pane = this.element.parentElement;
    const offset = item ? item.offsetTop - pane.scrollTop : 0;
    if (offset < 0 || offset > pane.clientHeight - 50) pane.scrollTop += offset - pane.clientHeight / 2;
  }

  async #load(path) {
    try {
      const reply = await api.json("abstracts", {path, node_limit: MAX_CHILDREN});
      const entries = reply.entries.map((entry) =>
        ({path: pathOf(entry), isDir: entry.info.isDir, abstract: summary(entry.abstract ?? "")}));
      this.#listings.set(path, {entries, note: reply.truncated && `First ${MAX_CHILDREN} entries`});
    } catch (error) {
      if (api.isOutage(error)) this.#keepUntilReloaded(path);
      else this.#listings.set(path, {entries: [], note: "Cannot be listed"});
    }
  }

  // Keeps the known entries of `path` during an outage of the server, and loads them again unless the user has
  // collapsed the directory or another load has replaced them.
  #keepUntilReloaded(path) {
    const listing = {entries: this.#listings.get(path)?.entries ?? [], note: "The server does not answer"};
    this.#listings.set(path, listing);
    setTimeout(async () => {
      if (this.#listings.get(path) !== listing) return;
      if (!this.element.isConnected) return this.#listings.delete(path);
      await this.#load(path);
      this.#render();
    }, api.RETRY_MS);
  }

  async #toggle(path) {
    if (!this.#listings.delete(path)) await this.#load(path);
    this.#render();
  }

  #itemOf(path) {
    return [...this.element.children].find((item) => item.dataset.path === path);
  }

  #render() {
    const focused = this.element.contains(document.activeElement) ? document.activeElement.dataset.path : null;
    fill(this.element, this.#rows({path: this.#root, isDir: true}, 1));
    (this.#itemOf(this.#selected) ?? this.element.firstChild).tabIndex = 0;
    if (focused) this.#itemOf(focused)?.focus({preventScroll: true});
  }

  #rows({path, isDir, abstract}, level) {
    const listing = isDir ? this.#listings.get(path) : undefined;
    const onclick = (event) => {
      event.preventDefault();
      if (isDir) this.#toggle(path);
      else go(linkTo(path));
    };
    const name = path === "/" ? "All files" : display(nameOf(path));
    const item = h("a", {role: "treeitem", href: linkTo(path), tabindex: -1, title: abstract || null, "data-path": path,
      "aria-level": level, "aria-selected": `${path === this.#selected}`, "aria-expanded": isDir && `${!!listing}`},
    h("span", {class: "toggle", onclick}, isDir && icon("chevron")),
    icon(isDir ? "directory" : "file"),
    h("span", {class: "label"}, h("span", {}, name), abstract ? h("small", {}, abstract) : null));
    const note = listing?.note ? h("small", {class: "note"}, listing.note) : null;
    item.style.setProperty("--level", level - 1);
    note?.style.setProperty("--level", level);
    return [item, listing?.entries.map((entry) => this.#rows(entry, level + 1)), note];
  }

  #onKey(event) {
    if (event.altKey || event.ctrlKey || event.metaKey) return;
    const items = [...this.element.querySelectorAll("[role=treeitem]")];
    const item = event.target;
    const index = items.indexOf(item);
    const {path} = item.dataset;
    const expanded = item.getAttribute("aria-expanded");  // null for a file
    const action = {
      ArrowDown: () => items[index + 1]?.focus(),
      ArrowUp: () => items[index - 1]?.focus(),
      Home: () => items[0].focus(),
      End: () => items.at(-1).focus(),
      ArrowRight: () => (expanded === "false" ? this.#toggle(path) : expanded && items[index + 1]?.focus()),
      ArrowLeft: () => (expanded === "true" ? this.#toggle(path) : this.#itemOf(parentOf(path))?.focus()),
    }[event.key];
    if (!action) return;
    event.preventDefault();
    action();
  }
}
