// The cards at the top of the page. Each says what is wrong, since when, and what to do.
// A card is {title, when, why, advice, command}; with notice set, clients are served as the operator wants.

import {at, count, element, time} from "/page/text.js";

// shownOfAKind is how many images or members get cards. The tables below have all.
export const shownOfAKind = 3;

// recentFailure is how long a failed request has a card, and recentRecall how long a recall has one, in milliseconds.
const recentFailure = 15 * 60e3, recentRecall = 7 * 24 * 3600e3;

// word quotes a text for a shell.
const word = text => /^[\w@%+=:,./-]+$/.test(text) ? text : "'" + text.replaceAll("'", "'\\''") + "'";
const short = text => text.replace(/(sha256:[0-9a-f]{12})[0-9a-f]{52}/g, "$1…");
const sentence = text => /[.!?]$/.test(text) ? text : text + ".";
const several = (n, what) => `${count(n)} ${what}${n === 1 ? "" : "s"}`;

// since says when something began. now is the server's time: the browser's clock may differ.
function since(text, now) {
  if (!text) return "";
  const minutes = Math.floor((now - new Date(text)) / 60e3);
  const long = minutes < 1 ? "less than a minute" : minutes < 120 ? several(minutes, "minute")
    : minutes < 2880 ? several(Math.floor(minutes / 60), "hour") : several(Math.floor(minutes / 1440), "day");
  return `Since ${time(text)}, for ${long}.`;
}

function upstreams(s, now) {
  const cards = [];
  for (const u of s.upstreams) {
    const down = u.endpoints.filter(e => e.state === "down"), all = down.length === u.endpoints.length;
    for (const e of down) {
      const next = e.circuit_until ? "the first pull after " + new Date(e.circuit_until).toLocaleTimeString() : "the next pull";
      cards.push({part: "upstream " + u.name, title: all && down.length === 1 ? `${u.name} is down` : `${e.url} of ${u.name} is down`, notice: !all,
        when: `${since(e.failing_since, now)} Next try: with ${next}.`, why: e.error,
        advice: (all ? "Stored images are still served, new ones are not." : "Its other endpoints are asked.") + " To find the cause, run:",
        command: "tidepool doctor"});
    }
  }
  const offline = s.upstreams.filter(u => u.offline);
  if (offline.length) {
    cards.push({part: offline.map(u => "upstream " + u.name), notice: true, why: "Only stored content is served.",
      title: offline.length === s.upstreams.length ? "tidepool is offline" : "Offline: " + offline.map(u => u.name).join(", ")});
  }
  return cards;
}

function disk(s, now) {
  if (!s.disk.error) return [];
  const isFull = /disk is full|no space left/.test(s.disk.error);
  return [{part: "disk", title: (isFull ? "The disk is full" : "The disk has a problem") + (s.cluster ? " at " + s.cluster.self : ""),
    when: since(s.disk.error_since, now), why: s.disk.error.replace(/^the disk is full: (.)/, (_, first) => first.toUpperCase()),
    advice: isFull ? "New images pass through without being stored, and pushes may be refused. Free space; tidepool uses it by itself." : "",
    command: isFull ? "" : "tidepool doctor"}];
}

function members(s, now) {
  const pushes = s.cluster?.pushes, missing = pushes?.missing ?? [];
  const lost = (s.cluster?.lost ?? []).filter(m => !missing.some(other => other.name === m.name));
  return [
    ...missing.map(m => ({part: "pushed images", title: `Member ${m.name} is missing`, when: since(m.since, now),
      why: pushes.refused ? "Pushes and deletions are refused: " + pushes.refused : "Pushes go on without it.",
      advice: `Start it again. At ${time(m.until)} it counts as lost. If it will not come back, say so now:`,
      command: "tidepool ring --lost " + word(m.name)})),
    ...lost.map(m => ({title: `Member ${m.name} is lost`, when: since(m.since, now),
      why: "It stopped answering without leaving the cluster. The others serve its share, and fetch again what only it had.",
      advice: "Start it again, or check the network between the members. This shows who is there:", command: "tidepool ring"})),
  ];
}

// failures has a card for each image that was not served lately. That an image does not exist is the client's matter, and a waiting or
// recalled one has its own card.
function failures(all, now, hasCard) {
  const byImage = new Map();
  for (const f of all) {
    if ((f.status >= 500 || f.status === 403 || f.status === 429) && now - new Date(f.time) < recentFailure && f.image && !hasCard(f)) {
      byImage.set(f.image, [...byImage.get(f.image) ?? [], f]);
    }
  }
  return [...byImage].map(([image, [last, ...earlier]]) => ({title: `${short(image)}: ${several(earlier.length + 1, "request")} failed`,
    when: earlier.length ? `First at ${time(earlier.at(-1).time)}, last at ${time(last.time)}.` : `At ${time(last.time)}.`,
    why: `${last.status}: ${last.reason}`, advice: "More about the last one:", command: "tidepool doctor --request " + word(last.request_id)}));
}

function waiting(s, waitsSince, now) {
  return (s.waiting ?? []).filter(x => !x.dry_run).map(x => ({title: `A new image of ${x.image} waits`, notice: Boolean(x.served),
    when: since(waitsSince.get(x.image + x.newest), now) + (x.from ? ` It is served from ${time(x.from)} on.` : " It waits until it is admitted."),
    why: (x.served ? "Clients get the image before it" : "Clients are refused, because there is no earlier image") + `, by ${x.rule}.` +
      (x.scan ? ` Scan: ${x.scan.state}${x.scan.because ? ", " + x.scan.because : ""}.` : ""),
    advice: "To serve it now:", command: `tidepool admit ${word(x.image)} --because REASON`}));
}

// lastPull says when a vanished image was last pulled, and by whom.
export function lastPull(x) {
  const who = [x.login, x.client].filter(Boolean).join(" at ");
  return x.last_pull ? time(x.last_pull) + (who ? " by " + who : "") : "not known";
}

function vanished(s, now) {
  return (s.vanished?.images ?? []).map(x => ({title: `You may have the last copy of ${x.image}`, notice: x.served, when: since(x.since, now),
    why: `Its registry has deleted it${x.refused ? ", or made it private" : ""}. Clients get ${x.served ? "this copy" : "an error"}. Last pull: ${lastPull(x)}`,
    ...x.state === "pinned" ? {advice: "It is pinned, so it stays."}
      : {advice: x.served ? "To keep it for good:" : "To serve it again, set on_delete: keep for it under tags. Then, to keep it for good:",
        command: "tidepool pin " + word(x.image)}}));
}

function recalled(recalls, now) {
  return recalls.filter(r => now - new Date(r.recalled) < recentRecall).map(r => ({title: `${short(r.image)} is recalled`, notice: true,
    when: since(r.recalled, now), why: "Reason: " + r.because + (r.by ? ` (by ${r.by})` : ""),
    advice: "Clients are refused, but nodes that have it keep it. This shows who has pulled it, and how to remove it:",
    command: `tidepool recall ${word(r.image)} --because ${word(r.because)} --dry-run`}));
}

// rest has a card for each line of /healthz?verbose that no other card is about.
function rest(health, cards) {
  const parts = cards.flatMap(c => c.part ?? []);
  return health.split("\n").map(line => line.match(/^\[[-~]\] (.*?): (.*)/)).filter(m => m && !parts.includes(m[1]))
    .map(m => ({title: "A problem with " + m[1], why: m[2], advice: "For more, run on the server:", command: "tidepool doctor"}));
}

function card(c) {
  return element("li", {class: c.notice ? "notice" : "problem"}, element("h3", {}, c.title),
    c.when?.trim() ? element("p", {class: "when"}, c.when) : null, c.why ? element("p", {}, sentence(c.why)) : null,
    c.advice ? element("p", {}, c.advice) : null, c.command ? element("code", {}, c.command) : null);
}

// first returns the first cards of a kind, and one that counts the others.
function first(cards, what) {
  const more = cards.slice(shownOfAKind);
  return [...cards.slice(0, shownOfAKind),
    ...more.length ? [{title: `${count(more.length)} more ${what}: see below`, notice: more.every(c => c.notice), counts: more.length}] : []];
}

// showAttention shows the cards, problems first, and their number in the page's head.
export function showAttention({status: s, health, recalls, failures: failed, waitsSince}) {
  const now = new Date(s.now);
  const hasCard = f => f.status === 403 && (f.reason.includes("recalled") || s.waiting?.some(x => x.image === f.image));
  const causes = [...disk(s, now), ...first(members(s, now), "members"), ...upstreams(s, now)];
  const all = [...causes, ...rest(health, causes), ...first(waiting(s, waitsSince, now), "images wait"),
    ...first(vanished(s, now), "images have vanished"),
    ...first(failures(failed, now, hasCard), "images failed"), ...first(recalled(recalls, now), "images are recalled")];
  const problems = all.filter(c => !c.notice), notices = all.filter(c => c.notice);
  const sum = cards => cards.reduce((n, c) => n + (c.counts ?? 1), 0);
  at("state").textContent = [problems.length ? several(sum(problems), "problem") : "works",
    ...notices.length ? [several(sum(notices), "notice")] : []].join(", ");
  at("state").className = problems.length ? "bad" : "";
  at("attention").hidden = all.length === 0;
  const list = at("attention").querySelector("ul"), items = [...problems, ...notices].map(card);
  items.forEach((item, i) => { // a card that has not changed stays, so that its command can be selected
    if (!list.children[i]) list.append(item);
    else if (!list.children[i].isEqualNode(item)) list.children[i].replaceWith(item);
  });
  while (list.children.length > items.length) list.lastChild.remove();
}
