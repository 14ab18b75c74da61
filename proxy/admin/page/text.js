// All text goes into the page as text, never as HTML.

export const at = id => document.getElementById(id);

export function element(tag, options = {}, ...children) {
  const e = document.createElement(tag);
  for (const [key, value] of Object.entries(options)) {
    if (key === "class") e.className = value; else e[key] = value;
  }
  e.append(...children.filter(c => c !== null && c !== undefined));
  return e;
}

export function size(bytes) {
  const units = ["B", "KiB", "MiB", "GiB", "TiB", "PiB"];
  let i = 0;
  for (; bytes >= 1024 && i < units.length - 1; i++) bytes /= 1024;
  return bytes.toFixed(bytes < 10 && i > 0 ? 1 : 0) + " " + units[i];
}

export const count = n => n.toLocaleString("en");
export const time = text => text ? new Date(text).toLocaleString([], {dateStyle: "short", timeStyle: "short"}) : "";
export const share = (part, whole) => whole > 0 ? (100 * part / whole).toFixed(1) + " %" : "–";
