// The page shows what the admin API says.

import {at, count, element, share, size, time} from "/page/text.js";
import {lastPull, showAttention, shownOfAKind} from "/page/attention.js";

// table fills a table. Columns whose title ends in # have numbers.
function table(id, columns, rows, empty) {
  const head = element("tr", {}, ...columns.map(c => element("th", {scope: "col", class: c.endsWith("#") ? "number" : ""}, c.replace("#", ""))));
  const body = rows.map(cells => element("tr", {}, ...cells.map((cell, i) =>
    labelled(columns[i].replace("#", ""), element("td", {class: columns[i].endsWith("#") ? "number" : i === 0 ? "name" : ""}, cell)))));
  at(id).replaceChildren(...rows.length ? [element("thead", {}, head), element("tbody", {}, ...body)] : [element("caption", {class: "note"}, empty)]);
}

// labelled gives a cell its column's title, which stands beside it on small screens.
function labelled(title, cell) {
  cell.dataset.title = title;
  return cell;
}

async function ask(path, order) {
  const options = order ? {method: "POST", headers: {"Content-Type": "application/json"}, body: JSON.stringify(order)} : {};
  const answer = await fetch(path, options);
  const text = await answer.text();
  if (!answer.ok && !path.startsWith("/healthz")) {
    let why = text;
    try { why = JSON.parse(text).error; } catch { /* it is text */ }
    const error = new Error(why || answer.statusText);
    error.refused = answer.status === 403;
    throw error;
  }
  return text;
}

const read = async path => JSON.parse(await ask(path));

let told;
function say(text) {
  at("said").textContent = text;
  clearTimeout(told);
  told = setTimeout(() => at("said").textContent = "", 8000);
}

function limits(u) {
  const lines = [];
  for (const e of u.endpoints) {
    for (const a of e.accounts ?? []) {
      const who = a.account || "no login";
      if (a.blocked_until && new Date(a.blocked_until) > new Date()) lines.push(`${who}: no pulls until ${time(a.blocked_until)}`);
      else if (a.limit !== undefined && a.remaining !== undefined) lines.push(`${who}: ${count(a.remaining)} of ${count(a.limit)} pulls left` + (a.used_up_at ? `, at this rate until ${time(a.used_up_at)}` : ""));
    }
    if (e.quiet_until && new Date(e.quiet_until) > new Date()) lines.push(`no requests until ${time(e.quiet_until)}`);
  }
  return lines.join("; ");
}

const unasked = u => u.endpoints.every(e => e.state === "not asked yet");

// state shows an upstream's endpoints, each with its address if there are several.
function state(u) {
  const lines = u.endpoints.map(e => (u.endpoints.length > 1 ? e.url + " " : "") + e.state + (e.reason ? ": " + e.reason : ""));
  const bad = u.endpoints.some(e => e.state === "down" || e.state === "login refused");
  return element("span", {class: bad ? "bad" : ""}, [...new Set(lines)].join("; "));
}

// known has what the cards and the marks of images are made of. Each part is read at its own pace.
const known = {status: null, health: "", recalls: [], failures: [], waitsSince: new Map()};

// readWaitsSince finds out since when the first waiting images are known.
async function readWaitsSince(waiting) {
  for (const x of waiting.slice(0, shownOfAKind).filter(x => !known.waitsSince.has(x.image + x.newest))) {
    const doc = await read("/api/v1/history?image=" + encodeURIComponent(x.image)).catch(() => ({places: []}));
    known.waitsSince.set(x.image + x.newest, doc.places.flatMap(p => p.was).find(v => v.digest === x.newest)?.since);
  }
}

function showVanished(vanished) {
  const images = vanished?.images ?? [];
  const copy = x => x.state === "evictable" ? element("span", {class: "bad"}, "may be evicted") : x.until ? "kept until " + time(x.until) : "pinned";
  at("vanished").hidden = !vanished;
  table("copies", ["Image", "Since", "Last pull", "Clients get", "Copy"],
    images.map(x => [x.image, time(x.since), lastPull(x), x.served ? "this copy" : "an error", copy(x)]), "");
  at("more-copies").textContent = vanished?.count > images.length ? `And ${count(vanished.count - images.length)} more.` : "";
}

async function showStatus() {
  const [s, running, health, recalls] = await Promise.all(
    [read("/api/v1/status"), read("/api/v1/downloads?here=false"), ask("/healthz?verbose"), read("/api/v1/recalls")]);
  at("version").textContent = s.version;
  s.waiting?.sort((a, b) => Boolean(a.served) - Boolean(b.served)); // those with a refusal first
  await readWaitsSince(s.waiting ?? []);
  const marked = () => JSON.stringify([known.status?.waiting, known.recalls]), before = marked();
  Object.assign(known, {status: s, health, recalls: recalls.images});
  showAttention(known);
  if (marked() !== before) showImages().catch(() => {}); // its own turn reports errors

  const h = s.hits, answers = h.memory + h.disk + h.flight + h.peer + h.upstream;
  const here = s.cluster ? " at " + s.cluster.self : "";
  const sumOf = key => s.cluster?.members.reduce((sum, m) => sum + (m[key] ?? 0), 0);
  const sums = [
    ["Pulls saved today", count(today.pulls), count(month.pulls) + " in 30 days"],
    ["Bytes saved today", size(today.bytes), size(month.bytes) + " in 30 days"],
    ...worth(),
    ["Answered from the cache", share(answers - h.upstream, answers), "of " + count(answers) + " since the start" + here],
    ["Disk", size(sumOf("disk_bytes") ?? s.disk.used_bytes), "of " + size(sumOf("budget_bytes") ?? s.disk.budget_bytes)],
    ["Memory", size(s.memory.used_bytes), "of " + size(s.memory.budget_bytes) + here],
  ];
  at("sums").replaceChildren(...sums.map(([what, value, more]) => element("div", {}, element("dt", {}, what), element("dd", {}, value, element("small", {}, more)))));

  at("downloads").replaceChildren(...running.downloads.length ? running.downloads.map(d => element("li", {},
    element("span", {}, d.image), element("progress", {max: d.size_bytes, value: d.received_bytes, ariaLabel: d.image}),
    element("span", {}, size(d.received_bytes) + " of " + size(d.size_bytes)))) : [element("li", {class: "note"}, "None is running.")]);

  table("upstreams", ["Upstream", "State", "Limits", "Requests#", "Failed#", "Received#"],
    s.upstreams.filter(u => !unasked(u)).map(u => [u.name, state(u), limits(u), count(u.requests), count(u.failures), size(u.received_bytes)]),
    "No registry was asked yet.");
  const others = s.upstreams.filter(unasked).map(u => u.name);
  at("unasked").textContent = others.length ? "Not asked yet: " + others.join(", ") : "";
  at("waiting").hidden = !s.waiting;
  table("waits", ["Image", "Served from", "Clients get"], (s.waiting ?? []).map(x =>
    [x.image, x.from ? time(x.from) : "after tidepool admit", x.dry_run ? "the new one (dry run)" : x.served ? "the last one before it" : element("span", {class: "bad"}, "a refusal")]), "");
  showVanished(s.vanished);
  at("recalled").hidden = known.recalls.length === 0;
  table("recalls", ["Image", "Recalled", "Because"], known.recalls.map(r => [r.image, time(r.recalled) + (r.by ? " by " + r.by : ""), r.because]), "");
  at("cluster").hidden = !s.cluster;
  if (s.cluster) {
    const lost = (s.cluster.lost ?? []).map(m => [m.name, element("span", {class: "bad"}, "lost since " + time(m.since)), "", "", ""]);
    table("members", ["Member", "State", "Share#", "Disk#", "Version"], s.cluster.members.map(m =>
      [m.name, m.state + (m.offline ? ", offline: " + m.offline : ""), share(m.share, 1), m.budget_bytes ? size(m.disk_bytes ?? 0) + " of " + size(m.budget_bytes) : "", m.version ?? ""]).concat(lost), "");
    const rollouts = s.cluster.rollouts ?? [];
    table("rollouts", ["New at members", "Blob", "Size#", "Have it#", "Receive it#"], rollouts.slice(0, 10).map(r =>
      [r.repository, r.digest.slice(0, 19), size(r.size_bytes), count(r.complete), count(r.receiving)]), "No new blob is on its way to the members.");
  }
}

async function act(what, path, order) {
  try {
    const said = (await ask(path, order)).trim().split("\n").map(line => JSON.parse(line));
    const failed = said.flatMap(doc => [doc, ...doc.images instanceof Array ? doc.images : []]).find(doc => doc.error);
    say(failed ? failed.error : what);
  } catch (e) {
    say(e.message);
  }
  await showImages();
}

function confirm(question) {
  at("question").textContent = question;
  at("confirm").returnValue = "no";
  at("confirm").showModal();
  return new Promise(done => at("confirm").addEventListener("close", () => done(at("confirm").returnValue === "yes"), {once: true}));
}

function orders(i) {
  const pin = i.pinned
    ? element("button", {onclick: () => act(i.image + " is no longer pinned.", "/api/v1/unpin", {images: [i.image]})}, "Unpin")
    : element("button", {onclick: () => act(i.image + " is pinned.", "/api/v1/warm", {images: [i.image], pin: true})}, "Pin");
  const purge = element("button", {class: "danger", onclick: async () => {
    if (await confirm(`Purge ${i.image}? The next pull asks its registry again.`)) await act(i.image + " was purged.", "/api/v1/purge", {images: [i.image]});
  }}, "Purge");
  for (const b of [pin, purge]) b.ariaLabel = `${b.textContent} ${i.image}`;
  return i.pushed ? "pushed" : element("span", {}, pin, " ", purge);
}

// mark says that clients do not get a stored image.
function mark(i) {
  if (known.recalls.some(r => r.digest === i.digest)) return element("span", {class: "mark bad"}, "recalled");
  if (known.status?.waiting?.some(x => x.image === i.image && !x.dry_run)) return element("span", {class: "mark notice"}, "new image waits");
  return null;
}

// shown is as many images as a person reads; more are found by a search.
const shown = 200;

async function showImages() {
  const search = at("search").value;
  const doc = await read(`/api/v1/images?here=false&limit=${shown}&search=${encodeURIComponent(search)}`);
  if (search !== at("search").value) return; // a later answer is on its way
  const held = i => i.whole ? "whole" : (i.platforms ?? []).join(", ") || "in part";
  table("images", ["Image", "Stored", "Size#", "Last pull", "Kept"],
    doc.images.map(i => [i.image, element("span", {}, held(i), mark(i)), size(i.size_bytes), time(i.last_pull), orders(i)]), "No such image is stored.");
  at("more").textContent = [doc.more ? `These are the first ${shown} images: search for others.` : "",
    doc.silent ? `${doc.silent.join(", ")} did not answer: what only they have is not listed.` : ""].join(" ").trim();
}

let today = {pulls: 0, bytes: 0}, month = today;

async function showDays() {
  const days = (await read("/api/v1/days?here=false")).days;
  today = days.at(-1).saved;
  month = days.reduce((sum, d) => ({pulls: sum.pulls + d.saved.pulls, bytes: sum.bytes + d.saved.bytes}), {pulls: 0, bytes: 0});
  for (const name of ["traffic", "pulls"]) at(name).src = `/page/${name}.svg?${Date.now()}`;
}

let report;

// worth returns what the bytes saved in 30 days are worth, as far as that is known.
function worth() {
  const all = [];
  if (report?.saved_seconds >= 1) all.push(["Waiting time saved", duration(report.saved_seconds), "in 30 days, estimated"]);
  const byDeltas = report?.saved_by_deltas_bytes ?? 0;
  if (byDeltas > 0) all.push(["Bytes saved by deltas", size(byDeltas), "in 30 days"]);
  if (report?.price > 0) all.push(["Money saved", (report.price * (report.sum.saved.bytes + byDeltas) / 1e9).toFixed(2), `in 30 days, at ${report.price} a gigabyte`]);
  return all;
}

const duration = seconds => seconds < 120 ? `${Math.round(seconds)} s` : seconds < 7200 ? `${Math.round(seconds / 60)} min` : `${count(Math.round(seconds / 3600))} h`;

async function showHistory() {
  const [saved, traffic] = await Promise.all(["saved", "report"].map(name => read(`/api/v1/${name}?here=false`)));
  report = traffic;
  const rows = all => (all ?? []).slice(0, 10).map(r => [r.name, count(r.spent_pulls), count(r.saved.pulls), size(r.saved.bytes)]);
  at("logins").hidden = !report.users?.some(u => u.name !== "no login");
  table("groups", ["Group", "Pulls spent#", "Pulls saved#", "Bytes saved#"], rows(report.groups), "No user is in a group.");
  table("users", ["User", "Pulls spent#", "Pulls saved#", "Bytes saved#"], rows(report.users), "");
  const most = rows => rows.toSorted((a, b) => b.spent_pulls_30_days - a.spent_pulls_30_days || b.last_30_days.pulls - a.last_30_days.pulls).slice(0, 10)
    .map(r => [r.name, count(r.spent_pulls_30_days), count(r.last_30_days.pulls), size(r.last_30_days.bytes)]);
  table("repositories", ["Repository", "Pulls spent#", "Pulls saved#", "Bytes saved#"], most(saved.repositories), "Nothing was pulled yet.");
  table("clients", ["Network", "Pulls spent#", "Pulls saved#", "Bytes saved#"], most(saved.clients), "Nothing was pulled yet.");
  at("named").hidden = !report.networks;
  table("networks", ["Named network", "Pulls spent#", "Pulls saved#", "Bytes saved#"], rows(report.networks), "");
}

async function showFailures() {
  known.failures = (await read("/api/v1/failures?here=false")).failures;
  if (known.status) showAttention(known);
  table("failures", ["Image", "Time", "Status#", "Reason", "Client"], known.failures.slice(0, 50).map(f =>
    [f.image ?? "", time(f.time), String(f.status), f.reason, (f.client_network_name ?? f.client_network) + (f.member ? " at " + f.member : "")]), "None since the start.");
}

async function showSetup() {
  const doc = await read("/api/v1/setup");
  at("setup-note").textContent = doc.why ? "There is no line to hand out: " + doc.why : "Each line configures a client on another machine.";
  table("setup", ["Client", "Line"], doc.lines.map(l => [l.client, element("code", {}, l.line)]), "");
}

// repeat calls show now and again, but not while the page is hidden.
function repeat(show, seconds) {
  const once = async () => {
    if (!document.hidden) {
      try {
        await show();
      } catch (e) {
        if (e.refused) { // the client may read, but has no right to admin
          document.body.classList.add("reader");
          at("state").textContent = "You see the images that you may pull.";
          return;
        }
        at("state").textContent = "no answer: " + e.message;
        at("state").className = "bad";
      }
    }
    setTimeout(once, seconds * 1000);
  };
  return once();
}

let typed;
at("search").addEventListener("input", () => { clearTimeout(typed); typed = setTimeout(showImages, 200); });
await repeat(showDays, 30);
repeat(showHistory, 30);
repeat(showStatus, 2);
repeat(showFailures, 10);
repeat(showSetup, 300);
repeat(showImages, 30);
