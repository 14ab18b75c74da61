// Turns numbers, times and names into text.

/** @param {number} bytes */
export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let i = 0;
  for (; bytes >= 1000 && i < units.length - 1; i++) bytes /= 1024;
  return `${bytes.toFixed(bytes < 10 && i > 0 ? 1 : 0)}\u00a0${units[i]}`;
}

/** @param {number} n */
export const count = n => n.toLocaleString("en");

/**
 * @param {number} n
 * @param {string} one
 * @param {string} many
 */
export const plural = (n, one, many = one + "s") => `${count(n)} ${n === 1 ? one : many}`;

/**
 * @param {number} part
 * @param {number} whole
 */
export function percent(part, whole) {
  if (whole <= 0) return "–";
  const share = 100 * part / whole;
  return share > 0 && share < 0.1 ? "<0.1%" : share < 100 && share > 99.9 ? ">99.9%" : `${Number(share.toFixed(1))}%`;
}

/** @param {number} seconds */
export function duration(seconds) {
  const [n, unit] = seconds < 1 ? [seconds * 1000, "ms"] : seconds < 120 ? [seconds, "s"] : seconds < 7200 ? [seconds / 60, "min"]
    : [seconds / 3600, "h"];
  return `${n < 10 ? Number(n.toFixed(1)) : count(Math.round(n))}\u00a0${unit}`;
}

let clockOffset = 0;

/** @param {string} serverTime Relative times use the server's clock, because the browser's may be wrong. */
export function setClock(serverTime) {
  clockOffset = Date.parse(serverTime) - Date.now();
}

/** @param {string} time Returns the seconds since then; negative for the future. */
export const age = time => (Date.now() + clockOffset - Date.parse(time)) / 1000;

/** @param {string} time Returns "5 min ago" or "in 2 days". It rounds down, as the commands do. */
export function relative(time) {
  const seconds = age(time), minutes = Math.abs(seconds) / 60;
  if (minutes < 1) return seconds > -5 ? "just now" : "in under a minute";
  const span = minutes < 120 ? `${Math.floor(minutes)} min` : minutes < 2880 ? plural(Math.floor(minutes / 60), "hour")
    : minutes < 730 * 1440 ? plural(Math.floor(minutes / 1440), "day") : plural(Math.floor(minutes / 1440 / 365), "year");
  return (seconds > 0 ? `${span} ago` : `in ${span}`).replaceAll(" ", "\u00a0");
}

const dateFormat = new Intl.DateTimeFormat([], {dateStyle: "medium", timeStyle: "short"});

/** @param {string} time */
export const dateTime = time => dateFormat.format(new Date(time)).replace(/\s/g, "\u00a0");

/** @param {string} text Shortens the digests in it. */
export const short = text => text.replace(/(sha(?:256|512):[0-9a-f]{12})[0-9a-f]{52,}/g, "$1");

/** @param {string} text of the server. Shortens its digests, and converts its times to the reader's time zone. */
export const readable = text => short(text).replace(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g, time => Date.parse(time) ? dateTime(time) : time);

/** @param {string} text Quotes it for a shell. */
export const shellWord = text => /^[\w@%+=:,./-]+$/.test(text) ? text : `'${text.replaceAll("'", "'\\''")}'`;

/** @param {string} image with a tag or a digest */
export const repositoryOf = image => image.replace(/(@.*|:[^:/]*)$/, "");

/** @param {string} text */
export const sentence = text => /[.!?]$/.test(text) ? text : text + ".";

/** @param {string} text */
export const capitalized = text => text.replace(/^./, first => first.toUpperCase());

/** @param {string[]} names Returns "a, b, c and 4 more". */
export function list(names) {
  const shown = names.length > 4 ? [...names.slice(0, 3), `${count(names.length - 3)} more`] : names;
  return shown.length > 1 ? `${shown.slice(0, -1).join(", ")} and ${shown.at(-1)}` : shown.join("");
}

/**
 * @template T
 * @param {T[]} items
 * @param {(item: T) => number} value
 */
export const sum = (items, value) => items.reduce((total, item) => total + value(item), 0);
