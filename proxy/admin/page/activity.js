// The Activity view: running downloads, recent pulls, failed requests and slow pulls.

import {use} from "./api.js";
import {useFailures} from "./documents.js";
import {h} from "./dom.js";
import {count, duration, readable, short, size} from "./format.js";
import {hrefWith} from "./route.js";
import {badge, bar, card, empty, heading, imageLink, incomplete, loaded, pageNumber, pager, segments, table, time} from "./widgets.js";

const pageSize = 20;
/** @type {Record<string, string>} */
const sources = {memory: "Memory", disk: "Disk", flight: "Running download", peer: "Another member", upstream: "Upstream"};

/** @param {Api.Failure} failure Reports whether the cause is on the server's side. */
const isServerError = failure => failure.status >= 500 || failure.status === 429;

/** @param {{downloads: Api.Download[], silent?: string[]}} doc */
function downloads({downloads: all, silent}) {
  return [incomplete(silent), all.length === 0 ? empty("No download is running", "A layer appears here while it is fetched from an upstream.")
    : all.map(d => h("div.gauge", {}, h("span", {}, short(d.image)), h("span.muted", {}, `${size(d.received_bytes)} of ${size(d.size_bytes)}`),
      bar(d.received_bytes, d.size_bytes, short(d.image))))];
}

/** @param {{client_network: string, client_network_name?: string, member?: string}} x */
const client = x => (x.client_network_name ?? x.client_network) + (x.member ? ` via ${x.member}` : "");

/**
 * @param {{failures: Api.Failure[], silent?: string[]}} doc
 * @param {URLSearchParams} params
 */
function failures(doc, params) {
  const show = params.get("show") ?? "", page = pageNumber(params), offset = (page - 1) * pageSize;
  const all = doc.failures.filter(f => !show || isServerError(f) === (show === "errors")), shown = all.slice(offset, offset + pageSize);
  return [
    segments("Kind of failure", [["", "All"], ["errors", "Errors"], ["rejected", "Rejected"]].map(([key, title]) =>
      [title, hrefWith({show: key, page: ""}), key === show])),
    incomplete(doc.silent),
    shown.length === 0 ? empty("No such request has failed",
      "Errors are failures of this server or an upstream. Rejected requests are typos and denials.")
      : table(["Image|name", "Status", "Reason|text", "Client", "Time|number"], shown.map(f => [short(f.image ?? ""),
        badge(f.status, isServerError(f) ? "warning" : ""),
          [readable(f.reason.replace(`${f.image}: `, "")), h("p.muted", {}, "Request ", h("code", {}, f.request_id))], client(f), time(f.time)])),
    all.length > pageSize && pager(page, offset + pageSize < all.length,
      `${count(offset + 1)}–${count(offset + shown.length)} of ${count(all.length)}`),
  ];
}

/** @param {{requests: Api.Slow[], silent?: string[]}} doc */
function slowPulls({requests, silent}) {
  if (requests.length === 0) {
    return [incomplete(silent), empty("No pull was slow", "A request appears here if its first byte takes 2 seconds, or all of it 30 seconds.")];
  }
  return [incomplete(silent),
    table(["Image|name", "Source", "Size|number", "First byte|number", "Total|number", "Client", "Time|number"], requests.slice(0, pageSize).map(r =>
      [[short(r.image), r.rate_limit_wait_s > 0 && h("p.muted", {}, `Waited ${duration(r.rate_limit_wait_s)} for a rate limit`)],
        sources[r.source ?? ""], size(r.sent_bytes), duration(r.first_byte_s), duration(r.duration_s), client(r), time(r.time)])),
    h("p.muted", {}, h("code", {}, "tidepool doctor IMAGE"), " shows where a pull's time goes.")];
}

/** @param {{requests: Api.Slow[], silent?: string[]}} doc */
function recentPulls({requests, silent}) {
  return [incomplete(silent), requests.length === 0 ? empty("No image has been pulled", "A client that uses this server appears here when it pulls.")
    : table(["Image|name", "Manifest from", "Client", "Time|number"],
      requests.slice(0, pageSize / 2).map(r => [imageLink(r.image), sources[r.source ?? ""], client(r), time(r.time)]))];
}

/** @param {import("./route.js").Route} route */
export function activity({params}) {
  return [
    heading("Activity"),
    card("Running downloads", "", loaded(use("/api/v1/downloads?here=false", 2), downloads)),
    card("Recent pulls", "", loaded(use("/api/v1/recent", 5), recentPulls)),
    card("Failed requests", "since the server started", loaded(useFailures(), doc => failures(doc, params))),
    card("Slow pulls", "since the server started", loaded(use("/api/v1/slow", 10), slowPulls)),
  ];
}
