// Turns the server's status into a short list with one entry for each cause.
//
//   critical  pulls or pushes fail, or data is at risk, until an operator acts
//   warning   an operator should look at it soon
//   info      a rule or a setting is doing its job
//
// A client's own mistake, such as a typo or a denied request, is not listed at all. The Activity view has those.

import {useFailures, useHealth, useRecalls, useStatus} from "./documents.js";
import {age, dateTime, list, plural, relative, sentence, shellWord, short} from "./format.js";
import {href} from "./route.js";

/**
 * @typedef {object} Problem
 * @property {"critical" | "warning" | "info"} level
 * @property {string} title
 * @property {string} [since]
 * @property {(string | false | undefined)[]} text sentences
 * @property {string} [command] what to run
 * @property {[title: string, href: string]} [link]
 * @property {string[]} [checks] the lines of /healthz that it accounts for
 * @property {(failure: Api.Failure) => boolean} [explains] which failed requests it has caused
 */

const recentFailure = 15 * 60, recentRecall = 7 * 24 * 3600; // in seconds

/** @param {(string | undefined)[]} times */
const earliest = times => times.filter(Boolean).sort()[0];
/** @param {Api.Failure} failure */
const registryOf = failure => failure.image?.split("/")[0] ?? "";
/** @param {Api.Upstream[]} upstreams */
const namesOf = upstreams => upstreams.map(u => u.name);
/** @param {string | undefined} time */
export const isFuture = time => time !== undefined && age(time) < 0;

/**
 * The parts that all problems with upstreams share.
 * @param {Api.Upstream[]} upstreams
 * @param {(status: number) => boolean} causes which statuses of failed requests the problem explains
 * @returns {Pick<Problem, "link" | "checks" | "explains">}
 */
function about(upstreams, causes) {
  const names = namesOf(upstreams);
  return {link: ["Upstreams", href("upstreams")], checks: names.map(name => "upstream " + name),
    explains: f => causes(f.status) && names.includes(registryOf(f))};
}

/**
 * @param {Api.Status} status
 * @returns {(Problem | false)[]}
 */
function outages({upstreams}) {
  /** @param {Api.Upstream} u */
  const down = u => u.endpoints.filter(e => e.state === "down");
  const out = upstreams.filter(u => down(u).length > 0 && down(u).length === u.endpoints.length);
  const degraded = upstreams.filter(u => down(u).length > 0 && !out.includes(u));
  const slow = upstreams.filter(u => u.endpoints.some(e => e.state === "slow"));
  const unusable = upstreams.filter(u => u.credentials_error);
  const rejected = upstreams.filter(u => u.refused_logins && u.endpoints.some(e => e.state === "login refused"));
  const offline = upstreams.filter(u => u.offline), endpoints = out.flatMap(down), retry = earliest(endpoints.map(e => e.circuit_until));
  return [
    out.length > 0 && {level: "critical", title: `${list(namesOf(out))} ${out.length > 1 ? "are" : "is"} down`, ...about(out, s => s >= 500),
      since: earliest(endpoints.map(e => e.failing_since)), command: "tidepool doctor",
      text: ["Cached images are still served, but others cannot be pulled", endpoints[0].error && `Last error: ${endpoints[0].error}`,
        `Next attempt: with the ${retry && isFuture(retry) ? "first pull after " + new Date(retry).toLocaleTimeString() : "next pull"}`]},
    degraded.length > 0 && {level: "warning", title: `${list(degraded.flatMap(down).map(e => e.url))} cannot be reached`,
      ...about(degraded, () => false),
      since: earliest(degraded.flatMap(down).map(e => e.failing_since)), command: "tidepool doctor",
      text: [`The other endpoints of ${list(namesOf(degraded))} are used instead`, down(degraded[0])[0].error]},
    slow.length > 0 && {level: "warning", title: `${list(namesOf(slow))} ${slow.length > 1 ? "are" : "is"} slow`, ...about(slow, () => false),
      command: "tidepool doctor", text: ["Pulls of uncached images wait", slow[0].endpoints.find(e => e.state === "slow")?.reason]},
    rejected.length > 0 && {level: "critical", title: `The credentials for ${list(namesOf(rejected))} are rejected`,
      ...about(rejected, s => s >= 500),
      command: "tidepool doctor", text: [rejected[0].endpoints.find(e => e.state === "login refused")?.reason,
        "Private images cannot be fetched. Public ones are fetched anonymously where the registry allows it, with a lower rate limit"]},
    unusable.length > 0 && {level: "critical", title: `The credentials for ${list(namesOf(unusable))} are unavailable`,
      ...about(unusable, s => s >= 500), command: "tidepool doctor", text: [unusable[0].credentials_error, "Cached images are still served"]},
    offline.length > 0 && {level: "info", ...about(offline, s => s >= 500), text: ["Only cached content is served"],
      title: offline.length === upstreams.length ? "Offline mode is on" : `Offline mode is on for ${list(namesOf(offline))}`},
  ];
}

/**
 * @param {Api.Status} status
 * @returns {Problem[]}
 */
function deniedPulls({upstreams}) {
  return upstreams.flatMap(u => u.pulls_denied ? [{level: u.pulls_denied.everyone ? "critical" : "warning", ...about([u], s => s === 429),
    title: `Pulls from ${u.name} are being denied`, checks: ["upstream " + u.name, "rate limit of " + u.name],
    text: [`Reason: ${u.pulls_denied.reason}`, `Remedy: ${u.pulls_denied.remedy}`]}] : []);
}

/**
 * A limit that is reached, but has not made pulls fail.
 * @param {Api.Status} status
 * @returns {Problem | false}
 */
function rateLimits({upstreams}) {
  /** @param {Api.Upstream} u */
  const ends = u => u.endpoints.flatMap(e => [e.quiet_until, ...(e.accounts ?? []).map(a => a.blocked_until)]).filter(isFuture);
  const limited = upstreams.filter(u => !u.pulls_denied && ends(u).length > 0), until = earliest(limited.flatMap(ends));
  return until !== undefined && {level: "warning", ...about(limited, s => s === 429),
    title: `The rate limit of ${list(namesOf(limited))} is used up`,
    text: [`Until ${dateTime(until)}, pulls of uncached images may fail`, "Credentials with a higher limit would avoid this"]};
}

/**
 * @param {Api.Status} status
 * @returns {Problem | false}
 */
function disk({disk: {error, error_since: since}, cluster}) {
  if (!error) return false;
  const isFull = /disk is full|no space left/.test(error), where = cluster ? ` on ${cluster.self}` : "";
  return {level: since || isFull ? "critical" : "warning", title: (isFull ? "The disk is full" : "The disk needs attention") + where, since,
    checks: ["disk"], explains: f => f.status === 507, command: isFull ? undefined : "tidepool doctor",
    text: [error.replace(/^(?:the disk is full: )?(.)/, (_, first) => first.toUpperCase()),
      isFull && "New images pass through without being cached, and pushes may be rejected. Free some space; tidepool uses it automatically"]};
}

/**
 * @param {Api.Status} status
 * @returns {Problem | false}
 */
function members({cluster}) {
  const missing = cluster?.pushes?.missing ?? [], gone = [...missing, ...cluster?.lost ?? []], names = [...new Set(gone.map(m => m.name))];
  return names.length > 0 && {level: "critical", since: earliest(gone.map(m => m.since)), checks: ["pushed images", "cluster"],
    title: names.length > 1 ? `Members ${list(names)} do not respond` : `Member ${names[0]} does not respond`,
    text: ["The other members have taken over, and fetch again what they lack",
      cluster?.pushes?.refused && `Pushes and deletions are rejected: ${cluster.pushes.refused}`,
        "Restart it, or check the network between the members",
      missing.length > 0 && `${missing[0].name} counts as lost ${relative(missing[0].until)}`, "If it will not come back, declare that now"],
    command: "tidepool ring --lost " + shellWord(names[0]), link: ["Cluster", href("cluster")]};
}

/**
 * @param {Api.Status} status
 * @returns {Problem | false}
 */
function quarantine({waiting = []}) {
  const held = waiting.filter(x => !x.dry_run), [first] = held, denied = held.filter(x => !x.served).length;
  if (held.length !== 1) {
    return held.length > 1 && {level: "info", title: `${held.length} new images are in quarantine`, link: ["Review", href("quarantined")],
      text: [list(held.map(x => x.image)), denied > 0 ? `Clients are denied ${denied} of them, which have no earlier version`
        : "Clients get earlier versions"]};
  }
  return {level: "info", title: `A new version of ${first.image} is in quarantine`, link: ["Review", href("image", first.image)],
    text: [first.served ? "Clients get the previous version" : "Clients are denied, because there is no earlier version",
      first.from ? `It is released ${relative(first.from)}` : "It stays there until it is admitted",
      first.scan && `Scan: ${[first.scan.state, first.scan.because].filter(Boolean).join(", ")}`]};
}

/**
 * @param {Api.Status} status
 * @returns {Problem | false}
 */
function rejectedImages({rejected = []}) {
  const [first] = rejected;
  return rejected.length > 0 && {level: "warning", since: earliest(rejected.map(x => x.scan.at)), link: ["Review", href("image", first.image)],
    title: `${rejected.length > 1 ? rejected.length + " images are" : short(first.image) + " is"} still served despite the scanner's rejection`,
    text: [rejected.length > 1 ? list(rejected.map(x => short(x.image))) : first.scan.because, "Clients get such an image until you recall it"],
    command: `tidepool recall ${shellWord(first.image)} --because REASON`};
}

/**
 * Images in use that a recall or an admit rule denies to everybody. Those in quarantine have their own entry.
 * @param {Api.Status} status
 * @returns {Problem | false}
 */
function blockedImages({outage, waiting = []}) {
  const blocked = (outage?.at_risk ?? []).filter(r => r.reason === "blocked" && !waiting.some(x => x.image === r.image && !x.served));
  const [first] = blocked;
  return blocked.length > 0 && {level: "warning", command: "tidepool why " + shellWord(first.image),
    title: `Pulls of ${blocked.length > 1 ? blocked.length + " images in use" : short(first.image)} are denied`,
    text: [short(first.detail ?? ""), blocked.length > 1 && `Also denied: ${list(blocked.slice(1).map(r => short(r.image)))}`]};
}

/** @param {Api.Vanished} x */
export const lastPullOf = x => x.last_pull ? [relative(x.last_pull), [x.login, x.client].filter(Boolean).join(" at ")].filter(Boolean).join(" by ")
  : "unknown";

/**
 * @param {Api.Status} status
 * @returns {Problem | false}
 */
function deletedUpstream({vanished}) {
  if (!vanished) return false;
  const [first] = vanished.images, failing = vanished.images.filter(x => !x.served), unpinned = vanished.images.filter(x => x.state !== "pinned");
  const isOne = vanished.count === 1, isNeeded = failing.some(x => x.last_pull && age(x.last_pull) < 24 * 3600);
  return {level: isNeeded ? "critical" : failing.length + unpinned.length > 0 ? "warning" : "info",
    since: earliest(vanished.images.map(x => x.since)),
    title: `You may have the last copy of ${isOne ? first.image : plural(vanished.count, "image")}`, link: ["Review", href("deleted")],
    text: [isOne ? `It was deleted upstream${first.refused ? ", or made private" : ""}. Last pull: ${lastPullOf(first)}`
      : "They were deleted upstream",
      failing.length > 0 ? "Pulls fail until you set on_delete: keep under tags" : "Clients get the cached copy",
      unpinned.length > 0 && "Pin a copy to keep it permanently"],
    command: unpinned.length > 0 ? "tidepool pin " + shellWord(unpinned[0].image) : undefined};
}

/**
 * @param {Api.Recall[]} all
 * @returns {Problem | false}
 */
function recalls(all) {
  const recent = all.filter(r => age(r.recalled) < recentRecall), [last] = recent;
  return recent.length > 0 && {level: "info", since: last.recalled, link: ["Review", href("recalled")],
    title: recent.length > 1 ? `${recent.length} images were recalled in the last week`
      : `A version of ${last.image.replace(/@.*/, "")} is recalled`,
    text: [`${recent.length > 1 ? "Latest reason" : "Reason"}: ${last.because}${last.by ? ` (by ${last.by})` : ""}`,
      "Nodes that already have a copy keep it"]};
}

/**
 * @param {string} health the text of /healthz?verbose
 * @param {Problem[]} known
 * @returns {Problem[]} one for each failed check that no known problem accounts for
 */
function otherChecks(health, known) {
  return [...health.matchAll(/^\[([-~])\] (.*?): (.*)$/gm)].filter(([, , name]) => !known.some(p => p.checks?.includes(name)))
    .map(([, mark, name, text]) => ({level: mark === "-" ? "critical" : "warning", title: `Health check failed: ${name}`, text: [text],
      command: "tidepool doctor"}));
}

/**
 * @param {Api.Failure[]} failures the newest first
 * @returns {Problem | false}
 */
function otherFailures(failures) {
  const [last] = failures;
  return failures.length > 0 && {level: "warning", title: `${plural(failures.length, "request")} failed in the last 15 minutes`,
    text: [`The last one was for ${short(last.image ?? "")}, ${relative(last.time)}: ${short(last.reason)}`],
    command: "tidepool doctor --request " + shellWord(last.request_id), link: ["Activity", href("activity", "", {show: "errors"})]};
}

/** @param {Api.Failure} failure Reports whether the cause is on the server's side. */
export const isServerError = failure => failure.status >= 500 || failure.status === 429;

/**
 * Labels problems that other members of a cluster may not have.
 * @param {Api.Status} status
 * @param {(Problem | false)[]} problems
 */
const seenHere = ({cluster}, problems) => problems.map(p => p && cluster ? {...p, title: `${p.title}, as seen by ${cluster.self}`} : p);

/** Returns the current problems, the most urgent first; undefined while the status is unknown. */
export function useProblems() {
  const status = useStatus().data, health = useHealth().data ?? "", recalled = useRecalls().data?.images ?? [];
  let failures = (useFailures().data?.failures ?? []).filter(f => isServerError(f) && age(f.time) < recentFailure);
  if (!status) return undefined;
  const causes = [disk(status), members(status), ...seenHere(status, [...outages(status), ...deniedPulls(status), rateLimits(status)]),
    deletedUpstream(status), blockedImages(status), rejectedImages(status), quarantine(status),
    recalls(recalled)].filter(p => p !== false);
  for (const cause of causes) {
    const caused = failures.filter(f => cause.explains?.(f)), images = new Set(caused.map(f => short(f.image ?? "")));
    if (caused.length > 0) cause.text.push(`In the last 15 minutes, ${plural(caused.length, "request")} failed, for ${list([...images])}`);
    failures = failures.filter(f => !cause.explains?.(f));
  }
  const all = [...causes, ...seenHere(status, otherChecks(health, causes)), otherFailures(failures)].filter(p => p !== false);
  return ["critical", "warning", "info"].flatMap(level => all.filter(p => p.level === level));
}

/** @param {Problem} problem */
export const textOf = problem => problem.text.map(text => text ? sentence(text) : "").filter(Boolean).join(" ");
