// The building blocks of all views.

import {byId, h, render} from "./dom.js";
import {dateTime, list, relative, sentence, short} from "./format.js";
import {href, hrefWith} from "./route.js";

/** @typedef {"" | "good" | "warning" | "critical" | "info"} Tone */

let toastTimer = 0, message = "", isLasting = false;
/** @type {Map<object, [title: string, progress: string]>} */
const running = new Map();

function drawToast() {
  const lines = [...running.values()].map(([title, progress]) => h("p", {}, title, h("span", {"aria-hidden": "true"}, progress)));
  render(byId("toast"), [lines, message && h("p", {}, message),
    isLasting && h("button.small", {type: "button", onclick: () => toast("")}, "Dismiss")]);
}

/**
 * Shows a text for a while, and has screen readers announce it.
 * @param {string} text
 * @param {boolean} lasts until it is dismissed
 */
export function toast(text, lasts = false) {
  message = text;
  isLasting = lasts;
  drawToast();
  clearTimeout(toastTimer);
  if (text && !lasts) toastTimer = setTimeout(() => toast(""), Math.max(4000, 80 * text.length));
}

/**
 * Shows that some work is running, until it ends.
 * @template T
 * @param {string} title
 * @param {(report: (progress: string) => void) => Promise<T>} work
 */
export async function withProgress(title, work) {
  const key = {};
  /** @param {string} progress */
  const report = progress => {
    running.set(key, [`${title}: working… `, progress]);
    drawToast();
  };
  toast("");
  report("");
  try {
    return await work(report);
  } finally {
    running.delete(key);
    drawToast();
  }
}

export const brand = () => h("a.brand", {href: "#/"}, h("img", {src: "/page/icon.svg", alt: "", width: 28, height: 28}), "tidepool");

/**
 * @param {Content} title
 * @param {Content} subtitle
 * @param {Content} controls
 */
export function heading(title, subtitle = "", controls = "") {
  return h("div.heading", {}, h("div", {}, h("h1", {}, title), subtitle && h("p.muted", {}, subtitle)), controls && h("div.controls", {}, controls));
}

/**
 * @param {string} title
 * @param {Content} aside beside the title
 * @param {Content[]} content
 */
export function card(title, aside, ...content) {
  return h("section.card", {"data-key": title}, h("div.card-head", {}, h("h2", {}, title), aside && h("div.muted", {}, aside)), ...content);
}

/**
 * @param {Content} text
 * @param {Tone} tone
 */
export const badge = (text, tone = "") => h(`span.badge.${tone}`, {}, text);

/** @param {string | undefined} at */
export const time = at => at ? h("time", {datetime: at, title: dateTime(at)}, relative(at)) : h("span.muted", {}, "–");

/** @param {string} text */
export const digest = text => h("code.digest", {title: text}, short(text));

/** @param {string} image with a tag or a digest */
export const imageLink = image => h("a", {href: href("image", image)}, short(image));

/**
 * @param {string} title what is missing
 * @param {Content[]} advice what to do
 */
export const empty = (title, ...advice) => h("div.empty", {}, h("p", {}, h("strong", {}, title)), h("div.muted", {}, ...advice));

/** @param {string[] | undefined} silent */
export const incomplete = silent => Boolean(silent?.length) &&
  h("p.note.warning", {}, `This may be incomplete: ${list(silent ?? [])} did not respond.`);

/**
 * Shows a document once it has arrived.
 * @template T
 * @param {import("./api.js").Resource<T>} resource
 * @param {(data: T) => Content} show
 */
export function loaded(resource, show) {
  if (resource.data !== undefined) return h("div.stack", {}, show(resource.data));
  return resource.error ? empty("This could not be loaded", sentence(resource.error.message)) : h("p.loading", {}, "Loading…");
}

/**
 * @param {number} value
 * @param {number} max
 * @param {string} label
 * @param {Tone} tone
 */
export const bar = (value, max, label, tone = "") => h(`progress.${tone}`, {value, max: max || 1, "aria-label": label});

/** @param {[string, Content][]} rows Those without content are left out. */
export function facts(rows) {
  return h("dl.facts", {}, rows.filter(([, value]) => value).map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value))));
}

/**
 * A column is its title, optionally followed by a class: "Size|number". On a phone each row becomes a block.
 * @param {string[]} columns
 * @param {Content[][]} rows
 */
export function table(columns, rows) {
  const specs = columns.map(column => column.split("|"));
  /** @param {string[]} spec */
  const header = ([title, kind = ""]) => h(`th.${kind}`, {scope: "col"}, kind === "actions" ? h("span.hidden", {}, title) : title);
  return h("table", {}, h("thead", {}, h("tr", {}, specs.map(header))),
    h("tbody", {}, rows.map(cells => h("tr", {}, cells.map((cell, i) => h(`td.${specs[i][1] ?? ""}`, {"data-title": specs[i][0]}, cell))))));
}

/**
 * Links that choose one of several variants of a view.
 * @param {string} label
 * @param {[title: Content, href: string, isCurrent: boolean][]} choices
 */
export function segments(label, choices) {
  return h("nav.segments", {"aria-label": label},
    choices.map(([title, href, isCurrent]) => h("a", {href, "aria-current": isCurrent && "true"}, title)));
}

/**
 * @param {string} value
 * @param {string} label
 */
export function searchBox(value, label) {
  /** @param {Event} event */
  const oninput = event => location.replace(hrefWith({search: /** @type {HTMLInputElement} */ (event.target).value, page: ""}));
  return h("input", {id: "search", type: "search", value, placeholder: label, "aria-label": label, autocomplete: "off", spellcheck: "false",
    oninput});
}

/**
 * A menu that sets a parameter of the URL.
 * @param {string} param
 * @param {string} label
 * @param {string} value
 * @param {Record<string, string>} options titles by value
 */
export function select(param, label, value, options) {
  /** @param {Event} event */
  const onchange = event => location.assign(hrefWith({[param]: /** @type {HTMLSelectElement} */ (event.target).value, page: ""}));
  return h("select", {id: param, "aria-label": label, onchange},
    Object.entries(options).map(([key, title]) => h("option", {value: key, selected: key === value}, title)));
}

/** @param {URLSearchParams} params */
export const pageNumber = params => Math.max(1, Math.floor(Number(params.get("page"))) || 1);

/**
 * @param {number} page beginning with 1
 * @param {boolean} more
 * @param {string} summary
 */
export function pager(page, more, summary) {
  /**
   * @param {string} title
   * @param {number} to
   * @param {boolean} isEnabled
   */
  const link = (title, to, isEnabled) => h("a.button",
    isEnabled ? {href: hrefWith({page: to > 1 ? to : ""})} : {role: "link", "aria-disabled": "true"}, title);
  return h("div.pager", {}, h("span.muted", {}, summary),
    (page > 1 || more) && h("div.controls", {}, link("Previous", page - 1, page > 1), link("Next", page + 1, more)));
}

/** @param {Element} element Copies its text. The newer clipboard API exists only with HTTPS, which the admin listener does not have. */
function copy(element) {
  getSelection()?.selectAllChildren(element);
  toast(document.execCommand("copy") ? "Copied." : "The text is selected. Press Ctrl+C to copy it.");
}

/**
 * Text with a button that copies it.
 * @param {string} text
 * @param {string} what for screen readers
 */
export function copyable(text, what = "the command") {
  /** @param {Event} event */
  const onclick = event => copy(/** @type {Element} */ (/** @type {Element} */ (event.currentTarget).previousElementSibling));
  return h("div.copyable", {}, h("code", {}, text), h("button.small", {type: "button", "aria-label": `Copy ${what}`, onclick}, "Copy"));
}
