// The results of a search below one directory: in the contents with grep, or in the names with glob.

import * as api from "./api.js";
import {card, empty, h, icon, notice, table} from "./dom.js";
import * as format from "./format.js";
import {display, linkTo, pathOf, toText} from "./paths.js";

const MAX_RESULTS = 200;
const EXCERPT_CHARACTERS = 240;
const REGEX_TIMEOUT_MS = 3000;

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
    case_insensitive: true, hidden: true, no_ignore: true, limit: MAX_RESULTS};
  const reply = await api.json("grep", {}, {body, signal});
  const lines = reply.matches.map((match) => match.content);
  const places = mode === "regex" ? await locate(query, lines) : lines.map((line) => placeOfText(body.pattern, line));
  const files = new Map();
  for (const [i, match] of reply.matches.entries()) {
    const path = pathOf(match, "file");
    if (!files.has(path)) files.set(path, card(entryLink(path, directory, false)));
    files.get(path).append(h("a", {class: "match", href: linkTo(path, {line: match.line})},
      h("span", {class: "muted"}, match.line), h("span", {}, excerpt(match.content, places[i]))));
  }
  return {reply, count: reply.matches.length, results: [...files.values()]};
}

// An escaped text cannot take long to match, so it needs no worker.
function placeOfText(pattern, line) {
  const match = new RegExp(pattern, "iu").exec(line);
  return match && [match.index, match[0].length];
}

// Returns [index, length] of the first match in each line. An element is missing if the browser cannot find the match,
// because its regular expressions have another syntax than the server's, or take too long.
function locate(pattern, lines) {
  if (lines.length === 0) return [];
  const worker = new Worker(new URL("regex_worker.js", import.meta.url));
  return new Promise((resolve) => {
    setTimeout(resolve, REGEX_TIMEOUT_MS, []);
    worker.onmessage = (event) => resolve(event.data);
    worker.onerror = (event) => {
      event.preventDefault();
      resolve([]);
    };
    worker.postMessage({pattern, lines});
  }).finally(() => worker.terminate());
}

// Returns the part of `line` around `place`, a result of locate(), with the match highlighted. Without a place, it
// returns the whole line, because any shorter part could lack the match.
function excerpt(line, place) {
  if (!place) return line;
  const [index, length] = place;
  const found = line.slice(index, index + length);
  const start = Math.max(0, index - EXCERPT_CHARACTERS / 3);
  const end = Math.max(start + EXCERPT_CHARACTERS, index + found.length);
  return [start > 0 && "…", line.slice(start, index), found && h("mark", {}, found),
    line.slice(index + found.length, end), end < line.length && "…"];
}
