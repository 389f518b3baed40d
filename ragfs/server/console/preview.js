// The page of one file: rendered Markdown, text with line numbers, an image, or a note for other content.

import * as api from "./api.js";
import {deferred, empty, fill, h, notice} from "./dom.js";
import * as format from "./format.js";
import {findHeading, renderMarkdown} from "./markdown.js";
import {display, linkTo, nameOf, toText} from "./paths.js";

const MAX_TEXT_BYTES = 256 << 10;
const MAX_IMAGE_BYTES = 16 << 20;
const MAX_LINES = 10_000;
// Not SVG: opened from a blob URL, it could run script in the console's origin.
const IMAGE_TYPES = new Map(Object.entries({png: "png", jpg: "jpeg", jpeg: "jpeg", gif: "gif", webp: "webp"}));

// Reading a control file can dequeue a message. The server refuses to do so if the request has a `size`, so following
// a link never has that effect.
const readStart = async (path, size, signal) => (await api.request("files", {path, size}, {signal})).arrayBuffer();
const isControlFileError = (error) => error.kind === "invalid_argument";

// Returns null for binary content. With `stream`, a character that the size limit has cut is dropped.
function decodeText(buffer) {
  if (new Uint8Array(buffer).includes(0)) return null;
  return new TextDecoder().decode(buffer, {stream: buffer.byteLength === MAX_TEXT_BYTES});
}

export async function filePage(path, info, parameters, signal) {
  const actions = h("span", {class: "actions"});
  const frame = (...content) => h("section", {class: "card preview"},
    h("header", {}, h("h2", {}, display(nameOf(path))),
      h("span", {class: "muted"}, [format.bytes(info.size), format.date(info.modTime)].filter(Boolean).join(" · ")),
      actions),
    content);
  if (info.meta.Type !== "file") return frame(empty("Not a regular file", "The console cannot show its content."));

  const extension = nameOf(path).match(/\.(\w+)$/)?.[1].toLowerCase();
  const imageType = info.size <= MAX_IMAGE_BYTES && IMAGE_TYPES.get(extension);
  let buffer;
  try {
    buffer = await readStart(path, imageType ? MAX_IMAGE_BYTES : MAX_TEXT_BYTES, signal);
  } catch (error) {
    if (isControlFileError(error)) return frame(controlFile(path, signal));
    throw error;
  }
  actions.append(downloadButton(path));
  if (buffer.byteLength === 0) return frame(empty("This file is empty"));
  if (imageType) return frame(image(new Blob([buffer], {type: `image/${imageType}`}), signal));
  const text = decodeText(buffer);
  if (text === null) return frame(empty("This is a binary file", "Download it to see its content."));

  const isMarkdown = extension === "md" || extension === "markdown";
  const rendered = isMarkdown && !parameters.has("source") && !parameters.has("line");
  if (isMarkdown) {
    actions.prepend(h("a", {class: "button", href: linkTo(path, rendered ? {source: 1} : {})},
      rendered ? "Source" : "Rendered"));
  }
  return [
    info.size > MAX_TEXT_BYTES && partial(),
    frame(rendered ? markdown(text, path, signal, parameters.get("heading")) : source(text, parameters.get("line"))),
  ];
}

// Returns the rendered Markdown of a directory's summary, or null if there is none.
export async function documentOf(path, signal) {
  try {
    const buffer = await readStart(path, MAX_TEXT_BYTES, signal);
    const text = decodeText(buffer);
    if (!text?.trim()) return null;
    return [markdown(text, path, signal), buffer.byteLength === MAX_TEXT_BYTES && partial()];
  } catch (error) {
    return [400, 404].includes(error.status) ? null : notice(`Cannot read ${nameOf(path)}: ${error.message}`);
  }
}

const partial = (amount = format.bytes(MAX_TEXT_BYTES)) =>
  notice(`Showing the first ${amount}. Download the file to see all of it.`);

// Scrolls to `element` once it is part of the page.
const scrollLater = (element) => setTimeout(() => element?.scrollIntoView({block: "center"}));

function markdown(text, path, signal, heading) {
  return deferred(async () => {
    try {
      const article = await renderMarkdown(text, path, signal);
      if (heading) scrollLater(findHeading(article, heading));
      return article;
    } catch {
      if (signal.aborted) return null;
      return [notice("This Markdown is too complex to render. This is its source."), source(text)];
    }
  });
}

function source(text, markedLine) {
  const lines = text.replace(/\r?\n$/, "").split(/\r?\n/);
  const list = h("ol", {class: "source"}, lines.slice(0, MAX_LINES).map((line) => h("li", {}, line)));
  const marked = list.children[Number(markedLine) - 1];
  marked?.classList.add("marked");
  scrollLater(marked);
  return [
    markedLine && !marked ? notice(`Line ${markedLine} is not in the part that is shown.`) : null,
    list,
    lines.length > MAX_LINES && partial(format.plural(MAX_LINES, "line")),
  ];
}

function image(blob, signal) {
  const src = URL.createObjectURL(blob);
  signal.addEventListener("abort", () => URL.revokeObjectURL(src));
  const onerror = (event) => event.target.replaceWith(empty("This is not a valid image"));
  return h("img", {src, alt: "Preview of the image", onerror});
}

function controlFile(path, signal) {
  const read = async () => source(await (await api.request("files", {path}, {signal})).text());
  const element = h("div", {}, empty("This is a control file",
    "Reading it can have an effect, such as removing a message from a queue."));
  element.firstChild.append(h("button", {onclick: () => fill(element, deferred(read))}, "Read it"));
  return element;
}

function downloadButton(path) {
  const save = (href) => h("a", {href, download: toText(nameOf(path))}).click();
  const onclick = async ({target: button}) => {
    // A link cannot carry the token, so with a token the browser first stores the file as a blob.
    if (!api.hasToken()) return save(api.urlOf("files", {path}));
    button.disabled = true;
    try {
      const url = URL.createObjectURL(await (await api.request("files", {path})).blob());
      save(url);
      setTimeout(() => URL.revokeObjectURL(url), 60_000);
    } catch (error) {
      button.closest("header").after(notice(`The download failed: ${error.message}`));
    }
    button.disabled = false;
  };
  return h("button", {onclick}, "Download");
}
