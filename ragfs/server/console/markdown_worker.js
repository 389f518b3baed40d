// Splits Markdown into marked's tokens. This runs in a worker, because crafted input can take minutes.
importScripts("marked.js");

// Each use of a link definition repeats its address, so a small file can expand to gigabytes when it is posted.
const MAX_CHARACTERS = 20_000_000;

function sizeOf(value) {
  if (typeof value === "string") return value.length;
  return Object.values(value ?? {}).reduce((sum, member) => sum + sizeOf(member), 1);
}

onmessage = (event) => {
  const tokens = marked.lexer(event.data, {...marked.getDefaults(), mangle: false});
  postMessage(sizeOf(tokens) <= MAX_CHARACTERS ? tokens : null);
};
