// Renders the server's list of problems. What is a problem, and how serious, is decided there.

import {h} from "./dom.js";
import {capitalized, dateTime, relative, sentence, short} from "./format.js";
import {href} from "./route.js";
import {copyable} from "./widgets.js";

/** @param {Api.Problem} problem Returns a link to the view that has more about it, if there is one. */
function link({parts: [part], subjects = []}) {
  /** @param {string} list for several images */
  const images = list => subjects.length === 1 ? href("image", subjects[0]) : list;
  const readiness = href("", "", {at: "readiness"}), pushed = href("images", "", {filter: "pushed", sort: "size"});
  /** @type {[parts: RegExp, title: string, url: string][]} */
  const places = [
    [/^(upstream|rate limit of|moved tags)/, "Upstreams", href("upstreams")],
    [/^(cluster|pushed images)$/, "Cluster", href("cluster")],
    [/^disk$/, "Largest repositories", href("images", "", {sort: "size"})],
    [/^(pushes|retention|bucket)$/, "Pushed images", pushed],
    [/^deleted images$/, "Review", href("deleted")],
    [/^(rejected|lost) images$/, "Review", href("image", subjects[0])],
    [/^quarantine$/, "Review", images(href("quarantined"))],
    [/^blocked images$/, "Review", images(readiness)],
    [/^recalls$/, "Review", href("recalled")],
    [/^(outage readiness|new nodes)/, "Outage readiness", readiness],
    [/^(requests|public images)$/, "Failed requests", href("activity", "", {show: "errors"})],
    [/^private images$/, "Rejected requests", href("activity", "", {show: "rejected"})],
  ];
  const [, title, url] = places.find(([parts]) => parts.test(part)) ?? [];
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
    h("div", {}, sentence(capitalized(p.remedy))), p.command && copyable(p.command));
}
