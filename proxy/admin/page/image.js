// The view of one image. Almost everything in it was written by whoever built the image, so none of it becomes a link.

import {admit, offered, recall, rollBack, undoRecall} from "./actions.js";
import {update, use} from "./api.js";
import {pullCommand} from "./clients.js";
import {clientsUrl, useRecalls, useSession, useStatus} from "./documents.js";
import {h} from "./dom.js";
import {count, plural, relative, repositoryOf, sentence, short, size, sum} from "./format.js";
import {retentionBadge, scanText, stateBadge, tagBadge} from "./images.js";
import {href, hrefWith, withQuery} from "./route.js";
import {badge, card, copyable, digest, empty, facts, heading, imageLink, incomplete, loaded, table, time} from "./widgets.js";

/** @param {Api.Image} i */
const nameOf = i => i.tag ? `${i.repository}:${i.tag}` : `${i.repository}@${i.digest}`;
/** @param {Api.Image} i */
const isPushed = i => ["pushed", "replaced", "deleted"].includes(i.retention ?? "");

/**
 * Returns the button that undoes the recall of a digest, or a link to all recalls if it is recalled with another image.
 * @param {Api.Image} i
 * @param {string} recalled
 */
function undoButton(i, recalled) {
  const recalls = useRecalls().data?.images;
  return recalls && (recalls.some(r => r.digest === recalled) ? undoRecall(`${i.repository}@${recalled}`)
    : h("a.button", {href: href("recalled")}, "Show recalls"));
}

/** @param {Api.Image} i A tag whose pulls fail for another reason has that as its state. */
const isRecalled = i => i.serving.state === "recalled" || i.history?.find(v => v.digest === i.digest)?.state === "recalled";

/** @param {Api.Image} i the newest image of the name */
function actions(i) {
  const name = nameOf(i), {state, digest: served} = i.serving;
  const which = served && served !== i.digest ? `This is the earlier image that clients of ${name} get now, not the newer one (${short(i.digest)}).`
    : i.tag && served ? `This is the image that clients of ${name} get now.` : "";
  return [
    state === "quarantined" && served !== i.digest && admit(`${i.repository}@${i.digest}`),
    offered(name, i, ["release", "refresh", "pin", "unpin"]),
    isRecalled(i) && undoButton(i, i.digest),
    h("div.controls.apart", {}, (served || !isRecalled(i)) && recall(`${i.repository}@${served ?? i.digest}`, which),
      offered(name, i, ["purge", "delete"])),
  ];
}

/** @param {Api.Image} i Returns what an operator can do about a tag whose last image is stored, but not served. */
function lastCopyAdvice(i) {
  if (i.serving.digest || i.serving.state !== "deleted_upstream" || !i.actions || isRecalled(i)) return "";
  return i.actions.includes("pin") ? " This may be the last copy. Pin it, and clients get it again."
    : " No platform of it is stored completely, so it cannot be restored.";
}

/** @param {Api.Image} i Returns why it cannot be removed here, if no button shows that. */
function keptBy(i) {
  if (i.kept_by) return h("div.controls", {}, i.kept_by.map(imageLink));
  if (i.pins.includes("rules")) return "A rule under warm in the configuration";
  return i.tag && i.actions && !i.actions.includes("tag") && "A rule under push that makes the tag immutable";
}

/**
 * @param {Api.Image} i
 * @param {Api.Image} shown
 */
function summary(i, shown) {
  const {digest: served, state} = i.serving, types = shown.platforms.flatMap(p => p.layers.map(l => l.media_type));
  return h("section.card", {}, facts([
    ["Pull", copyable(pullCommand(clientsUrl(), i.repository, i.tag, shown.digest, types), "the pull command")],
    ["Clients get", served ? copyable(served, "the digest") : state === "unresolved" ? "What its upstream reports at the next pull"
      : badge("An error: pulls fail", "warning")],
    ["Kept by", keptBy(i)],
    ["Pinned at", i.pinned_digest && [h("a", {href: href("image", `${i.repository}@${i.pinned_digest}`)}, digest(i.pinned_digest)),
      " The image that clients get is not pinned."]],
  ]), served !== i.digest && h("p.note.warning", {}, state === "unresolved" ? "The tag last pointed to " : "Clients do not get ", digest(i.digest),
    shown === i ? [", which this page describes.", lastCopyAdvice(i)] : [", so this page describes the image that they get. ",
      h("a", {href: href("image", `${i.repository}@${i.digest}`)}, "Show the newer image")]));
}

/**
 * @param {Api.Image} i
 * @param {boolean} isAdmin
 */
function serving(i, isAdmin) {
  const {reason, checked, until} = i.serving;
  const scan = isAdmin ? useStatus().data?.waiting?.find(x => x.image === nameOf(i) && x.newest === i.digest)?.scan : undefined;
  const why = withQuery(clientsUrl() + "/why", {image: nameOf(i)});
  return card("What clients get", h("a", {href: why}, "Test a pull"), h("p", {}, short(reason)), facts([
    ["Last checked", checked && time(checked)],
    ["Released", until && relative(until)],
    ["Scan", scanText(scan)],
  ]));
}

/**
 * @param {Api.Image} i
 * @param {Api.Platform | undefined} chosen
 */
function platforms(i, chosen) {
  /** @param {Api.Platform} p */
  const stored = p => {
    const n = p.layers.filter(l => l.stored).length;
    return p.missing || n === 0 && p.layers.length > 0 ? badge("Not stored")
      : n === p.layers.length ? badge("Complete", "good") : badge(`${n} of ${plural(p.layers.length, "layer")}`);
  };
  /** @param {Api.Platform} p */
  const name = p => p.platform || "unspecified";
  const isArtifact = i.platforms.length === 1 && chosen?.platform === ""; // such as a chart
  return !isArtifact && card("Platforms", "", table(["Platform|name", "Digest", "Stored", "Size|number", "Built|number"], i.platforms.map(p => [
    p.missing || p === chosen ? h("span", {"aria-current": p === chosen && "true"}, name(p))
      : h("a", {href: hrefWith({platform: p.digest})}, name(p)),
    digest(p.digest), stored(p), !p.missing && size(p.size_bytes), p.created && time(p.created)])));
}

/** @param {string} text The command that built a layer. It can have thousands of characters. */
function command(text) {
  const shown = 200;
  return text.length <= shown ? h("code", {}, text)
    : h("details", {}, h("summary", {}, h("code", {}, text.slice(0, shown))), h("code", {}, text.slice(shown)));
}

/** @param {Api.Platform} p */
function layers(p) {
  return card("Layers", [p.platform, size(sum(p.layers, l => l.size_bytes))].filter(Boolean).join(" · "),
    p.layers.length === 0 ? empty("It has no layers") : table(["Created by|name", "Digest", "Size|number"], p.layers.map(l =>
      [[command(l.created_by || l.media_type), !l.stored && badge("Not stored")], digest(l.digest), size(l.size_bytes)])));
}

/**
 * @param {Api.Image} i
 * @param {Api.Platform | undefined} p
 */
function labels(i, p) {
  /**
   * @param {string} title
   * @param {[string, string][]} entries
   */
  const section = (title, entries) => entries.length > 0 && card(title, "",
    h("dl.pairs", {}, entries.map(([key, value]) => h("div", {}, h("dt", {}, key), h("dd", {}, value)))));
  const annotations = [...Object.entries(i.annotations ?? {}), ...p?.digest === i.digest ? [] : Object.entries(p?.annotations ?? {})];
  return [section("Labels", Object.entries(p?.labels ?? {})), section("Annotations", annotations)];
}

/** @type {Set<string>} The attachments that the user has expanded. */
const expanded = new Set();

/** @param {string} text Indents it if it is JSON. */
function indented(text) {
  try {
    return JSON.stringify(JSON.parse(text), null, 2);
  } catch {
    return text;
  }
}

/** @param {string} name of an attachment, with its digest */
function attachmentFiles(name) {
  /** @type {import("./api.js").Resource<Api.Attachment>} */
  const resource = use(withQuery("/api/v1/attachment", {image: name}), Infinity);
  return loaded(resource, ({files, more}) => [files.map(f => [
    h("p.muted", {}, `${f.type}, ${size(f.size_bytes)}`,
      !f.stored ? ", not stored" : f.size_bytes > 128 * 1024 && ", of which the first 128 KiB are shown"),
    f.stored && h("pre", {tabindex: 0}, indented(f.text))]), more && h("p.muted", {}, "Further files are not shown.")]);
}

/** @param {Api.Attached} a */
function kindOf(a) {
  if (/vuln|sarif|vex|trivy|grype/i.test(a.type)) return "Scan report";
  return {signature: "Signature", SBOM: "SBOM", attestation: "Attestation"}[a.kind] ?? "Artifact";
}

/** @param {Api.Image} i */
function attachments(i) {
  const items = i.attached.map((a, n) => {
    const name = `${i.repository}@${a.digest}`, key = `${name} ${n}`;
    /** @param {Event} event */
    const ontoggle = event => {
      if (/** @type {HTMLDetailsElement} */ (event.target).open) expanded.add(key); else expanded.delete(key);
      update();
    };
    return h("details.attachment", {"data-key": key, open: expanded.has(key), ontoggle},
      h("summary", {}, h("strong", {}, kindOf(a)), " ", h("span.muted", {}, [a.type, a.platform].filter(Boolean).join(" · "))),
      expanded.has(key) && attachmentFiles(name));
  });
  return card("Signatures, SBOMs and scan reports", items.length > 0 && "listed, not verified", items.length > 0 ? h("div", {}, items)
    : empty("None is stored", isPushed(i) ? "Attach them with cosign or oras."
      : "They are cached when a client requests them, or when you pin the image."));
}

/** @param {Api.Image} i */
function history(i) {
  const {tag, history: versions = []} = i;
  if (!tag || versions.length === 0) return false;
  /** @param {Api.Version} v */
  const standing = v => v.digest === i.serving.digest ? badge("Current", "good")
    : v.state ? [stateBadge(v.state), v.state === "recalled" && v.digest !== i.digest && undoButton(i, v.digest)]
      : !v.held ? badge("Not stored") : i.actions?.includes("tag") && rollBack(`${i.repository}@${v.digest}`, tag, isPushed(i));
  return card("Tag history", "", table(["Digest|name", "Since", "Actions|actions"], versions.map(v =>
    [[v.held ? h("a", {href: href("image", `${i.repository}@${v.digest}`)}, digest(v.digest)) : digest(v.digest),
      v.rejected ? h("p.note.warning", {}, "Still served although " + v.rejected) : v.admitted && h("p.muted", {}, "Admitted: " + v.admitted)],
    time(v.since), v === versions.find(x => x.digest === v.digest) && h("div.controls", {}, standing(v))]))); // a rollback repeats a digest
}

/** @param {Api.Image} i */
function pullers({pullers: all = []}) {
  const earlier = useSession().data?.audit_log ? "The audit log has earlier pulls." : "To record pulls permanently, set access.audit.";
  return card("Pulled by", "since the server started", all.length === 0 ? empty("Nobody has pulled this digest", earlier)
    : table(["Client|name", "Requests|number", "Last pull|number"],
      all.map(p => [p.user ? [p.user, " ", h("span.muted", {}, p.client)] : p.client, count(p.requests), time(p.last_pull)])));
}

/**
 * Returns the earlier image that clients get instead of this one, once it has loaded.
 * @param {Api.Image} i
 * @returns {Api.Image | undefined}
 */
function useSubstitute({repository, digest: newest, serving: {digest: served}}) {
  if (!served || served === newest) return undefined;
  /** @type {import("./api.js").Resource<Api.Image>} */
  const resource = use(withQuery("/api/v1/image", {image: `${repository}@${served}`}), 15);
  return resource.data;
}

/**
 * @param {import("./route.js").Route} route
 * @param {boolean} isAdmin
 */
export function image({name, params}, isAdmin) {
  /** @type {import("./api.js").Resource<Api.Image>} */
  const resource = use(withQuery("/api/v1/image", {image: name}), 15);
  const i = resource.data;
  const isMissing = resource.error?.status === 404;
  const waiting = isAdmin && isMissing && useStatus().data?.waiting?.find(x => x.image === name && !x.served && !x.dry_run);
  if (waiting) {
    return [heading([name, stateBadge("quarantined")], "", admit(`${repositoryOf(name)}@${waiting.newest}`)),
      empty("Its only version is in quarantine, so pulls fail", `It is released ${waiting.from ? relative(waiting.from) : "when admitted"}.`)];
  }
  if (!i) {
    return [heading(short(name)), resource.error?.status !== 404 ? loaded(resource, () => "") : empty(sentence(short(resource.error.message)),
      "It may have been evicted or deleted, or never pulled. ",
      h("a", {href: href("tags", "", {search: name})}, "Search the stored images"))];
  }
  const shown = useSubstitute(i) ?? i;
  const chosen = shown.platforms.find(p => p.digest === params.get("platform")) ?? shown.platforms.find(p => !p.missing);
  const badges = [retentionBadge(i),
    tagBadge({state: i.serving.state, fails: !i.serving.digest || i.serving.digest === i.digest})];
  return [
    h("div", {}, h("nav.crumbs", {"aria-label": "Breadcrumb"}, h("a", {href: href("images")}, "Images"),
      h("a", {href: href("tags", i.repository)}, i.repository)),
      heading([short(nameOf(i)), ...badges], "", isAdmin && actions(i))),
    incomplete(i.silent), summary(i, shown),
    h("div.grid.split", {},
      h("div.stack", {}, shown.unreadable ? card("Contents", "", empty("This image cannot be read", sentence(short(shown.unreadable))))
        : [platforms(shown, chosen), chosen && layers(chosen), attachments(shown)], labels(shown, chosen)),
      h("div.stack", {}, serving(i, isAdmin), isAdmin && [history(i), pullers(shown)])),
  ];
}
