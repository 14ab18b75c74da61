// The Overview: problems, outage readiness, traffic, savings, rate limits and storage.

import {use} from "./api.js";
import {barChart, quantile, scales} from "./chart.js";
import {useReport, useStatus} from "./documents.js";
import {h} from "./dom.js";
import {count, duration, percent, plural, readable, size, sum} from "./format.js";
import {diskTotal, repositoryLink, sharingColumns, sharingOf} from "./images.js";
import {problem} from "./problems.js";
import {href, hrefWith} from "./route.js";
import {rateLimits} from "./upstreams.js";
import {bar, card, empty, facts, heading, imageLink, incomplete, loaded, segments, table, time} from "./widgets.js";

const periods = {hour: "Last hour", day: "Last day", month: "30 days"};
const dayFormat = new Intl.DateTimeFormat([], {month: "short", day: "numeric", timeZone: "UTC"});
const timeFormat = new Intl.DateTimeFormat([], {weekday: "short", hour: "numeric", minute: "2-digit"});

/** @returns {import("./api.js").Resource<{days: Api.Day[], silent?: string[]}>} */
const useDays = () => use("/api/v1/days?here=false", 30);

/**
 * @param {Api.Status} status
 * @param {boolean} showsRisks
 */
export function readiness({outage, cluster}, showsRisks = false) {
  if (!outage?.in_use && !outage?.evicted) {
    return empty("No images are in use yet", "Once clients pull, this shows which of their images would survive an outage. ",
      h("a", {href: href("setup")}, "Set up a client"));
  }
  const risks = outage.at_risk ?? [], unsafe = outage.in_use - outage.safe, all = outage.in_use + (outage.evicted ?? 0);
  return [
    h("p", {}, h("strong.figure", {}, `${count(outage.safe)} of ${count(all)}`),
      " images in use would survive an outage of their upstreams", cluster && `, and ${count(outage.redundant ?? 0)} with one member down`),
    bar(outage.safe, all, "Images that would survive an outage", unsafe > outage.in_use / 10 ? "warning" : ""),
    all > outage.in_use && h("p.muted", {}, `${plural(all - outage.in_use, "recent one-off")} had to make room for other images.`),
    incomplete(outage.silent),
    risks.length > 0 && h("details", {open: showsRisks, "data-key": String(showsRisks)},
      h("summary", {}, `${plural(unsafe, "image")} at risk`),
      table(["Image|name", "Reason|text", "What to do|text", "Last use"],
        risks.map(r => [imageLink(r.image), readable([r.reason, r.detail].filter(Boolean).join(": ")), readable(r.advice), time(r.last_use)])),
      unsafe > risks.length && h("p.muted", {}, `These are the ${risks.length} most important ones.`)),
  ];
}

/**
 * @param {string} title
 * @param {string} figure
 * @param {string} detail
 * @param {Element} chart
 */
const metric = (title, figure, detail, chart) => h("section.card.metric", {}, h("h3", {}, title), h("p.figure", {}, figure),
  h("p.muted", {}, detail), chart);

/** @param {{label: string, sent: number, cached: number, pushed: number}[]} steps */
function trafficMetric(steps) {
  const sent = sum(steps, s => s.sent);
  return metric("Traffic", size(sent), `${size(sum(steps, s => s.cached))} from the cache`,
    barChart("Bytes sent to clients", [{name: "Cache", color: "accent"}, {name: "Pushed", color: "pale"}, {name: "Upstream", color: "neutral"}],
      steps.map(s => ({label: s.label, values: [s.cached, s.pushed, Math.max(0, s.sent - s.cached - s.pushed)]})), scales.bytes));
}

/** @param {Api.Day[]} days */
const dailyTraffic = days => trafficMetric(days.map(d =>
  ({label: dayFormat.format(new Date(d.day)), sent: d.sent_bytes, cached: d.saved.bytes, pushed: d.pushed_bytes})));

/** @param {Api.Day[]} days */
function dailyPulls(days) {
  return barChart("Pulls saved per day", [{name: "Pulls saved", color: "accent"}],
    days.map(d => ({label: dayFormat.format(new Date(d.day)), values: [d.saved.pulls]})), scales.count);
}

/** @param {Api.Traffic} traffic */
function metrics({points, step_s: step, latency_bounds_s: bounds, silent}) {
  /** @param {Api.Point} p */
  const label = p => (step >= 86400 ? dayFormat : timeFormat).format(new Date(p.start));
  /** @param {(p: Api.Point) => number[]} values */
  const bars = values => points.map(p => ({label: label(p), values: values(p)}));
  /** @param {"hits" | "misses" | "errors" | "requests"} key */
  const total = key => sum(points, p => p[key]);
  const served = total("hits") + total("misses"), latency = bounds.map((_, i) => sum(points, p => p.latency[i]));
  const isTimed = latency.some(n => n > 0);
  return [incomplete(silent), h("div.grid.four", {},
    metric("Hit rate", percent(total("hits"), served), `of ${plural(served, "response")}`,
      barChart("Responses", [{name: "Hits", color: "accent"}, {name: "Misses", color: "neutral"}], bars(p => [p.hits, p.misses]), scales.count)),
    trafficMetric(points.map(p => ({label: label(p), sent: p.sent_bytes, cached: p.cached_bytes, pushed: p.pushed_bytes}))),
    metric("Errors", count(total("errors")), `${percent(total("errors"), total("requests"))} of requests`,
      barChart("Failed requests", [{name: "Errors", color: "warning"}, {name: "Rejected", color: "neutral"}], bars(p => [p.errors, p.rejected]),
        scales.count)),
    metric("Time to first byte", isTimed ? duration(quantile(latency, bounds, 0.5)) : "–",
      isTimed ? `median; 95% within ${duration(quantile(latency, bounds, 0.95))}` : "median",
      barChart("Time to first byte", [{name: "95th percentile", color: "pale"}], bars(p => [quantile(p.latency, bounds, 0.95)]),
        scales.seconds)))];
}

/**
 * @param {Api.Day[]} days
 * @param {Api.Report | undefined} report
 */
function savings(days, report) {
  const today = days[days.length - 1].saved, bytes = sum(days, d => d.saved.bytes), byDeltas = report?.saved_by_deltas_bytes ?? 0;
  const background = Math.max(report?.background_bytes ?? 0, 0);
  const net = bytes + byDeltas - background;
  /**
   * @param {string} figure
   * @param {string} detail
   */
  const value = (figure, detail) => [h("strong", {}, figure), detail && h("span.muted", {}, ` (${detail})`)];
  return [facts([
    ["Pulls saved", value(count(sum(days, d => d.saved.pulls)), `${count(today.pulls)} today`)],
    ["Bytes saved", value(size(bytes), `${size(today.bytes)} today`)],
    ["Saved by deltas", byDeltas > 0 && value(size(byDeltas), "")],
    ["Background downloads", background > 0 && value(size(background), `net ${net < 0 ? "cost" : "saving"} ${size(Math.abs(net))}`)],
    ["Sent between members", report?.between_members_bytes &&
      value(size(report.between_members_bytes), `${size(report.between_zones_bytes ?? 0)} between zones`) || ""],
    ["Waiting time saved", report && report.saved_seconds >= 1 && value(duration(report.saved_seconds), "estimated")],
    ["Money saved", report?.price && value((Math.round(report.price * net / 1e7) / 100).toFixed(2), `at ${report.price} per GB`) || ""],
  ]), dailyPulls(days)];
}

/** @param {Api.Status} status */
function storage({disk, memory, cluster}) {
  const here = cluster ? ` on ${cluster.self}` : "";
  /**
   * @param {string} name
   * @param {number} used
   * @param {number} budget
   */
  const gauge = (name, used, budget) => h("div.gauge", {}, h("span", {}, name), h("span.muted", {}, `${size(used)} of ${size(budget)}`),
    bar(used, budget, name));
  return [
    cluster ? gauge("Disk, all members", sum(cluster.members, m => m.disk_bytes ?? 0), sum(cluster.members, m => m.budget_bytes ?? 0))
      : gauge("Disk", disk.used_bytes, disk.budget_bytes),
    gauge("Memory" + here, memory.used_bytes, memory.budget_bytes),
  ];
}

/** @param {Api.Page} page */
function largest(page) {
  const rows = (page.repositories ?? []).map(r => [repositoryLink(r), ...sharingOf(r)]);
  return rows.length > 0 && [table(["Largest repositories|name", ...sharingColumns], rows), diskTotal(page),
    h("a", {href: href("images", "", {sort: "size"})}, "All repositories by size")];
}

function readerOverview() {
  return [heading("Overview", "What this cache has saved in the last 30 days."), loaded(useDays(), ({days, silent}) => [
    h("h2.hidden", {}, "The last 30 days"), incomplete(silent),
    h("div.grid.two", {}, dailyTraffic(days),
      metric("Pulls saved", count(sum(days, d => d.saved.pulls)), "These did not count against an upstream's rate limit", dailyPulls(days)))])];
}

/**
 * @param {import("./route.js").Route} route
 * @param {boolean} isAdmin
 */
export function overview({params}, isAdmin) {
  if (!isAdmin) return readerOverview();
  const period = Object.keys(periods).find(name => name === params.get("period")) ?? "day";
  const status = useStatus(), days = useDays(), report = useReport().data, problems = status.data?.problems ?? [];
  /** @type {import("./api.js").Resource<Api.Traffic>} */
  const traffic = use("/api/v1/traffic?period=" + period, 15);
  return [
    heading("Overview", status.data?.cluster && "The figures cover all members, unless they name one."),
    h("ul.stack", {id: "problems"}, problems.map(problem)),
    h("div", {id: "readiness"}, card("Outage readiness", "", loaded(status, data => readiness(data, params.get("at") === "readiness")))),
    h("div.heading", {}, h("h2", {}, "Pulls"),
      segments("Period", Object.entries(periods).map(([name, title]) => [title, hrefWith({period: name}), name === period]))),
    loaded(traffic, metrics),
    h("div.grid.two", {},
      h("div.stack", {}, card("Savings", "30 days", loaded(days, data => [incomplete(data.silent), savings(data.days, report)])),
        card("Rate limits", status.data?.cluster && `at ${status.data.cluster.self}`, loaded(status, data => rateLimits(data.upstreams)))),
      card("Storage", "", loaded(status, storage), loaded(use("/api/v1/repositories?sort=size&limit=7", 60), largest))),
  ];
}
