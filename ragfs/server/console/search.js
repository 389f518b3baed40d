// The results of a search below one directory: in the contents with grep, or in the names with glob.

import * as api from "./api.js";
import {card, empty, h, icon, notice, table} from "./dom.js";
import * as format from "./format.js";
import {display, linkTo, pathOf, toText} from "./paths.js";

const MAX_RESULTS = 200;
const EXCERPT_CHARACTERS = 240;

// `mode` is "text", "regex" or "names". All modes ignore case, except for a glob pattern.
export async function searchPage(directory, query, mode, signal) {
  const search = mode === "names" ? searchNames : searchContents;
  const {reply, count, results} = await search(directory, query, mode, signal);
  const matches = format.plural(count, "match", "matches");
  return [
    count > 0 && h("p", {class: "muted", role: "status"},
      reply.truncated ? `The first ${matches}. Refine the search to see the others.` : matches),
    reply.skipped_count && notice(`Skipped ${format.plural(reply.skipped_count, "path")} that cannot be read.`),
    count > 0 ? results : h("div", {class: "card", role: "status"},
      empty("No matches", `Nothing in ${display(directory)} matches “${query}”.`)),
  ];
}

const relative = (path, directory) => display(path.slice(directory.length).replace(/^\//, "") || path);
const escapeRegex = (text) => text.replace(/[\\^$.*+?()[\]{}|]/g, "\\$&");

function entryLink(path, directory, isDir) {
  return h("a", {class: "entry", href: linkTo(path)},
    icon(isDir ? "directory" : "file"), h("span", {}, relative(path, directory)));
}

// A query without wildcards matches any part of a name.
function globOf(query) {
  if (/[*?]/.test(query)) return `**/${query}`;
  const literal = [...query].map((character) => {
    const cases = new Set([character, ...character.toLowerCase(), ...character.toUpperCase()]);
    return cases.size > 1 ? `[${[...cases].join("")}]` : character.replace(/[\\[\]{},]/, "\\$&");
  });
  return `**/*${literal.join("")}*`;
}

async function searchNames(path, query, _mode, signal) {
  const reply = await api.json("glob", {path, pattern: globOf(query), page_size: MAX_RESULTS, show_hidden: true},
    {signal});
  const rows = reply.entries.map((entry) => [entryLink(pathOf(entry), path, entry.is_dir)]);
  return {reply, count: rows.length, results: h("div", {class: "card"}, table({Path: ""}, rows))};
}

async function searchContents(directory, query, mode, signal) {
  const body = {path: toText(directory), pattern: mode === "regex" ? query : escapeRegex(query), recursive: true,
    case_insensitive: true, limit: MAX_RESULTS};
  const reply = await api.json("grep", {}, {body, signal});
  // The user's own regular expression is not run here: unlike on the server, it could take exponential time.
  const literal = new RegExp(escapeRegex(query), "iu");
  const files = new Map();
  for (const match of reply.matches) {
    const path = pathOf(match, "file");
    if (!files.has(path)) files.set(path, card(entryLink(path, directory, false)));
    files.get(path).append(h("a", {class: "match", href: linkTo(path, {line: match.line})},
      h("span", {class: "muted"}, match.line), h("span", {}, excerpt(match.content, literal))));
  }
  return {reply, count: reply.matches.length, results: [...files.values()]};
}

// Returns the part of `line` around the first match of `pattern`, with the match highlighted.
function excerpt(line, pattern) {
  const {index, 0: found} = pattern.exec(line) ?? {index: 0, 0: ""};
  const start = Math.max(0, index - EXCERPT_CHARACTERS / 3);
  const end = Math.max(start + EXCERPT_CHARACTERS, index + found.length);
  return [start > 0 && "…", line.slice(start, index), found && h("mark", {}, found),
    line.slice(index + found.length, end), end < line.length && "…"];
}
