// The Files view: the tree, a search form, and the page of one directory, file or search.

import * as api from "./api.js";
import {card, deferred, empty, fill, h, icon, notice, table} from "./dom.js";
import * as format from "./format.js";
import {summary} from "./markdown.js";
import {chain, display, linkTo, nameOf, parentOf, pathOf} from "./paths.js";
import {documentOf, filePage} from "./preview.js";
import {searchPage} from "./search.js";
import {Tree} from "./tree.js";
import {go} from "./visits.js";

const FIRST_ENTRIES = 200;
const MAX_ENTRIES = 5000;

export class FilesView {
  #caller;
  #tree;
  #directory;  // where the form searches
  #breadcrumbs = h("nav", {class: "breadcrumbs", "aria-label": "Path"});
  #content = h("div", {id: "content", tabindex: -1});
  #query = h("input", {type: "search", "aria-label": "Search", "aria-keyshortcuts": "/", spellcheck: "false"});
  #mode = h("select", {"aria-label": "Search mode"},
    ["Text", "Regex", "Names"].map((label) => h("option", {value: label.toLowerCase()}, label)));

  constructor(caller) {
    this.#caller = caller;
    this.#tree = new Tree(caller.root);
    const onsubmit = (event) => {
      event.preventDefault();
      go(linkTo(this.#directory, this.#query.value ? {q: this.#query.value, in: this.#mode.value} : {}));
    };
    const form = h("form", {role: "search", onsubmit}, this.#query, this.#mode, h("button", {}, "Search"));
    this.element = caller.can("read")
      ? h("div", {class: "files"},
        h("aside", {}, this.#tree.element),
        h("div", {class: "page"}, h("div", {class: "toolbar"}, this.#breadcrumbs, form), this.#content))
      : empty("This token cannot read files", "Sign in with a token that has the read scope to browse and search.");
  }

  // `visit` is the page's record (visits.js). `signal` is aborted when the user leaves the page.
  open(path, parameters, visit, signal) {
    if (!this.#caller.can("read")) return;
    const query = parameters.get("q");
    this.#query.value = query ?? "";
    if (query) this.#mode.value = ["regex", "names"].includes(parameters.get("in")) ? parameters.get("in") : "text";
    const mode = this.#mode.value;
    this.#directory = path;
    fill(this.#breadcrumbs, chain(this.#caller.root, path).map((each, index) =>
      h("a", {href: linkTo(each)}, each === "/" ? "All files" : display(index === 0 ? each.slice(1) : nameOf(each)))));
    fill(this.#content, deferred(async () => {
      const info = await api.json("stat", {path}, {signal}).catch((error) => {
        if (error.status === 403 || error.status === 404) this.#select(this.#caller.root, true);
        if (error.status === 404) error.message = `There is no file or directory at ${display(path)}.`;
        throw error;
      });
      this.#select(path, info.isDir);
      if (query) return searchPage(this.#directory, query, mode, signal);
      return info.isDir ? directoryPage(path, visit, signal) : filePage(path, info, parameters, signal);
    }, {retries: true}));
    // The link that had the focus may be gone.
    if (document.activeElement === document.body) this.#content.focus({preventScroll: true});
  }

  #select(path, isDir) {
    this.#tree.reveal(path, isDir);
    this.#directory = isDir || path === this.#caller.root ? path : parentOf(path);
    const name = display(nameOf(this.#directory));
    this.#query.placeholder = name === "/" ? "Search all files" : `Search in ${name}`;
  }
}

async function directoryPage(path, visit, signal) {
  const list = (limit) => api.json("abstracts", {path, node_limit: limit, show_hidden: true}, {signal});
  // A large directory may list its summaries too late, so they are read by name.
  const summaryFile = (name) => documentOf(`${path === "/" ? "" : path}/${name}`, signal);
  const [reply, abstract, overview] = await Promise.all(
    [list(visit.showsAll ? MAX_ENTRIES : FIRST_ENTRIES), summaryFile(".abstract.md"), summaryFile(".overview.md")]);
  const listing = h("div", {class: "stack"});
  // The first entries stay on the page until all have arrived, so that the page keeps its scroll position.
  const showMore = () => listing.lastChild.replaceWith(deferred(async () => {
    const all = await list(MAX_ENTRIES);
    const position = scrollY;
    visit.showsAll = true;
    fill(listing, entryTable(all, null));
    scrollTo(0, position);
  }, {retries: true}));
  return [
    abstract && h("div", {class: "abstract"}, abstract),
    fill(listing, entryTable(reply, visit.showsAll ? null : showMore)),
    overview && card(".overview.md", overview),
  ];
}

function entryTable({entries, truncated}, showMore) {
  if (entries.length === 0) return h("div", {class: "card"}, empty("This directory is empty"));
  const rows = entries.map((entry) => {
    const {isDir, name, size, modTime} = entry.info;
    const path = pathOf(entry);
    return [
      [h("a", {href: linkTo(path), class: name.startsWith(".") ? "entry muted" : "entry"},
        icon(isDir ? "directory" : "file"), h("span", {}, display(nameOf(path)))),
      entry.abstract ? h("small", {}, summary(entry.abstract)) : null,
      entry.abstract_error && h("small", {class: "problem"}, `Cannot read the abstract: ${entry.abstract_error}`)],
      isDir ? "" : format.bytes(size),
      format.date(modTime),
    ];
  });
  return [
    h("div", {class: "card"}, table({Name: "", Size: "number", Modified: "number optional"}, rows)),
    truncated && notice(`Showing the first ${format.count(entries.length)} entries. `,
      showMore ? h("button", {onclick: showMore}, "Show more") : "Search by name to find the others."),
  ];
}
