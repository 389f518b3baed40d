// Paths in the tree. A name may contain any bytes, which a string cannot hold. The console therefore keeps every path
// percent-encoded, in one canonical form that is valid in both a query and a link.

// In these two functions, a binary string has one character per byte.
const escapeBinary = (binary) =>
  binary.replace(/[^\w.~/-]/g, (byte) => `%${byte.charCodeAt(0).toString(16).toUpperCase().padStart(2, "0")}`);
const unescapeBinary = (path) => path.replace(/%([0-9a-f]{2})/gi, (_, hex) => String.fromCharCode(parseInt(hex, 16)));

const toBinary = (text) => Array.from(new TextEncoder().encode(text), (byte) => String.fromCharCode(byte)).join("");

// Returns the path in the field `key` of an API object. The API adds KEY_b64 if the path is not UTF-8.
export function pathOf(object, key = "path") {
  const base64 = object[`${key}_b64`];
  return escapeBinary(base64 ? atob(base64) : toBinary(object[key]));
}

// Returns the canonical form of a path that is part of a URL.
export const fromUrl = (text) => `/${namesOf(escapeBinary(unescapeBinary(toBinary(text)))).join("/")}`;

export function toText(path) {
  const bytes = Uint8Array.from(unescapeBinary(path), (byte) => byte.charCodeAt(0));
  return new TextDecoder("utf-8", {ignoreBOM: true}).decode(bytes);
}

// Like toText(), but spells out control characters, which could hide or reorder parts of a name. So are spaces
// at its ends: a name that is only a space would leave nothing to click.
const INVISIBLE = /[\p{Cc}\p{Bidi_Control}\u200b\u2028\u2029\ufeff]|(?<=^|\/)\s|\s(?=\/|$)/gu;
export const display = (path) => toText(path).replace(INVISIBLE,
  (character) => `\\u${character.charCodeAt(0).toString(16).padStart(4, "0")}`);

const namesOf = (path) => path.split("/").filter(Boolean);

export const nameOf = (path) => namesOf(path).at(-1) ?? "/";
export const parentOf = (path) => path.slice(0, path.lastIndexOf("/")) || "/";
const isWithin = (path, root) => root === "/" || path === root || path.startsWith(`${root}/`);

// Returns the paths from `root` down to `path`, including both. Returns only `root` if `path` is outside it.
export function chain(root, path) {
  return path === root || !isWithin(path, root) ? [root] : [...chain(root, parentOf(path)), path];
}

export function linkTo(path, parameters = {}) {
  const query = new URLSearchParams(parameters).toString();
  return `#/files${path}${query && `?${query}`}`;
}
