// Renders untrusted Markdown. marked only parses it; the elements are created here, from a fixed set.
// HTML is shown as text, images are not loaded, and links are limited to the tree, http, https and mailto.

import {h} from "./dom.js";
import {fromUrl, linkTo} from "./paths.js";

const TIMEOUT_MS = 15_000;
const MAX_DEPTH = 50;
const MAX_NODES = 100_000;
const TREE_ORIGIN = "https://tree.invalid";  // only used to resolve relative links

// Returns an element for `text`, which is the content of the file `path`. Throws if the text is too complex.
export async function renderMarkdown(text, path, signal) {
  const [, frontMatter, body] = text.match(/^(?:---\r?\n(\w+:[^]*?)\n---\r?\n)?([^]*)$/);
  const tokens = await parse(body, signal);
  return h("article", {class: "markdown"},
    frontMatter && h("pre", {}, frontMatter),
    new Renderer(path).all(tokens, 0));
}

let idleWorker = null;

function parse(text, signal) {
  signal.throwIfAborted();
  const worker = idleWorker ?? new Worker(new URL("markdown_worker.js", import.meta.url));
  idleWorker = null;
  return new Promise((resolve, reject) => {
    const finish = (tokens) => {
      clearTimeout(timer);
      signal.removeEventListener("abort", fail);
      if (tokens && !idleWorker) idleWorker = worker;
      else worker.terminate();
      if (tokens) resolve(tokens);
      else reject(new Error("the Markdown could not be parsed"));
    };
    const fail = (event) => {
      event?.preventDefault();
      finish(null);
    };
    const timer = setTimeout(fail, TIMEOUT_MS);
    signal.addEventListener("abort", fail);
    worker.onerror = worker.onmessageerror = fail;
    worker.onmessage = (event) => finish(event.data);
    worker.postMessage(text);
  });
}

// The text of a token can have character references. The parser gets one at a time, so it never sees a tag.
const references = new Map(Object.entries({"&amp;": "&", "&lt;": "<", "&gt;": ">", "&quot;": '"', "&#39;": "'"}));
const decoder = document.createElement("textarea");
const decode = (text) => text.replace(/&#?\w+;/g, (reference) => {
  if (references.has(reference)) return references.get(reference);
  decoder.innerHTML = reference;
  return decoder.value;
});

// CommonMark's rule for a code span. Only marked before version 15 escapes the token's text, so this uses its source.
function codeOf(source) {
  const fence = source.search(/[^`]/);
  const code = source.slice(fence, -fence).replaceAll("\n", " ");
  const isPadded = code.startsWith(" ") && code.endsWith(" ") && /[^ ]/.test(code);
  return isPadded ? code.slice(1, -1) : code;
}

const TAGS = {paragraph: "p", blockquote: "blockquote", strong: "strong", em: "em", del: "del", hr: "hr", br: "br"};

class Renderer {
  #path;
  #nodes = 0;

  constructor(path) {
    this.#path = path;
  }

  all(tokens, depth) {
    this.#nodes += tokens.length + 1;
    if (depth > MAX_DEPTH || this.#nodes > MAX_NODES) throw new Error("the Markdown is too complex");
    return tokens.map((token) => this.#one(token, depth));
  }

  #one(token, depth) {
    const inner = (parent = token) => this.all(parent.tokens ?? [], depth + 1);
    const cells = (tag, row) =>
      h("tr", {}, row.map((cell, column) => h(tag, {class: token.align[column]}, inner(cell))));
    const checkbox = (item) => item.task && h("input", {type: "checkbox", disabled: true, checked: item.checked});
    switch (token.type) {
      case "space": return null;
      case "def": return null;  // its links have the address
      case "checkbox": return null;  // drawn with its list item, because marked 4 has no such token
      case "text": return token.tokens ? inner() : decode(token.text);
      case "escape": return decode(token.text);
      case "heading": return h(`h${token.depth}`, {}, inner());
      case "code": return h("pre", {}, h("code", {}, token.text));
      case "codespan": return h("code", {}, codeOf(token.raw));
      case "link": return this.#link(token.href, inner());
      case "image": return this.#link(token.href, h("span", {class: "image"}, `Image: ${decode(token.text)}`));
      case "html": return h("inLink" in token ? "code" : "pre", {}, token.raw.trimEnd());  // an inline tag has inLink
      case "list":
        return h(token.ordered ? "ol" : "ul", {start: token.ordered && token.start},
          token.items.map((item) => h("li", {}, checkbox(item), inner(item))));
      case "table":
        return h("table", {},
          h("thead", {}, cells("th", token.header)),
          h("tbody", {}, token.rows.map((row) => cells("td", row))));
      default: return token.type in TAGS ? h(TAGS[token.type], {}, inner()) : token.raw;
    }
  }

  #link(href, content) {
    const base = TREE_ORIGIN + this.#path;
    const target = decode(href);
    const url = URL.canParse(target, base) ? new URL(target, base) : null;
    if (url?.origin === TREE_ORIGIN && url.protocol === "https:") {
      return h("a", {href: linkTo(fromUrl(url.pathname), url.hash ? {heading: url.hash.slice(1)} : {})}, content);
    }
    if (!["http:", "https:", "mailto:"].includes(url?.protocol)) return h("span", {}, content);
    return h("a", {href: url.href, title: url.href, target: "_blank", rel: "noopener noreferrer"}, content);
  }
}

// Returns the heading that the fragment of a link names, with GitHub's rule for anchors.
export function findHeading(article, fragment) {
  const anchorOf = (text) => text.toLowerCase().replace(/[^\p{L}\p{N}_ -]/gu, "").replaceAll(" ", "-");
  return [...article.querySelectorAll("h1, h2, h3, h4, h5, h6")]
    .find((heading) => encodeURIComponent(anchorOf(heading.textContent)) === fragment);
}

// Returns the start of an abstract as one line of plain text.
export const summary = (text) => text.slice(0, 300).replace(/^#+ |[*`]/gm, "").replace(/\s+/g, " ").trim();
