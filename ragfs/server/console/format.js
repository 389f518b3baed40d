// Formats quantities for people. A missing value becomes a dash.

const threeDigits = new Intl.NumberFormat("en", {maximumSignificantDigits: 3});
const compact = new Intl.NumberFormat("en", {notation: "compact", maximumSignificantDigits: 3});

function scaled(value, step, units) {
  if (value === null) return "–";
  let unit = 0;
  for (; value >= 999.5 && unit < units.length - 1; ++unit) value /= step;
  return `${threeDigits.format(value)} ${units[unit]}`;
}

export const bytes = (value) => scaled(value, 1024, ["B", "KiB", "MiB", "GiB", "TiB"]);
export const nanoseconds = (value) => (value === 0 ? "0" : scaled(value, 1000, ["ns", "µs", "ms", "s"]));
export const percent = (ratio) => (ratio === null ? "–" : `${Math.floor(ratio * 1000 + 1e-6) / 10}%`);
export const rate = (value) => (value === null ? "–" : `${compact.format(value)}/s`);
export const count = (value) => value.toLocaleString("en");
export const plural = (value, one, many = `${one}s`) => `${count(value)} ${value === 1 ? one : many}`;

const dateAndTime = new Intl.DateTimeFormat(undefined, {dateStyle: "medium", timeStyle: "short"});

// Backends report the Unix epoch for a time that they do not know.
export const date = (rfc3339) => (Date.parse(rfc3339) > 0 ? dateAndTime.format(new Date(rfc3339)) : "");
