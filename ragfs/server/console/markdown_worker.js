// Splits Markdown into marked's tokens. This runs in a worker, because crafted input can take minutes.
importScripts("marked.js");

onmessage = (event) => postMessage(marked.lexer(event.data, {...marked.getDefaults(), mangle: false}));
