// Renders the server's list of problems. What is a problem, and how serious, is decided there.

import {h} from "./dom.js";
import {dateTime, relative, sentence, short} from "./format.js";
import {href} from "./route.js";
import {copyable} from "./widgets.js";

/** @param {Api.Problem} problem Returns a link to the view that has more about it, if there is one. */
function link({parts: [part], subjects = []}) {
  const [title, url] = /^(upstream|rate limit of|moved tags)/.test(part) ? ["Upstreams", href("upstreams")] : {
    "cluster": ["Cluster", href("cluster")],
    "pushed images": ["Cluster", href("cluster")],
    "deleted images": ["Review", href("deleted")],
    "rejected images": ["Review", href("image", subjects[0])],
    "quarantine": ["Review", subjects.length > 1 ? href("quarantined") : href("image", subjects[0])],
    "recalls": ["Review", href("recalled")],
    "requests": ["Activity", href("activity", "", {show: "errors"})],
  }[part] ?? [];
  return url && h("a", {href: url}, title);
}

/** @param {string} text Shortens its digests, and converts its times to the reader's time zone. */
const readable = text => short(text).replace(/\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ/g, time => Date.parse(time) ? dateTime(time) : time);

/** @param {Api.Problem} p */
export function problem(p) {
  const level = {critical: "Problem", warning: "Warning", info: "Notice"}[p.level];
  return h(`li.problem.${p.level}`, {"data-key": p.kind + p.remedy},
    h("div.problem-head", {}, h("h2", {}, h("span.hidden", {}, level + ": "), short(p.title)),
      p.since && h("span.muted", {title: dateTime(p.since)}, p.level !== "info" && "began ", relative(p.since)), link(p)),
    p.details?.map(text => h("p", {}, readable(text))),
    h("div", {}, sentence(p.remedy.replace(/^./, first => first.toUpperCase()))), p.command && copyable(p.command));
}
