// The lists of images: repositories, tags, and those that are quarantined, recalled or deleted upstream.

import {admit, deletionDelay, offered, pin, purgeDeleted, purgeRepository, undoRecall} from "./actions.js";
import {use} from "./api.js";
import {clientsUrl, useRecalls, useStatus} from "./documents.js";
import {h} from "./dom.js";
import {count, plural, relative, repositoryOf, shellWord, short, size, sum} from "./format.js";
import {href, withQuery} from "./route.js";
import {badge, card, copyable, digest, empty, heading, imageLink, incomplete, loaded, pageNumber, pager, searchBox, segments, select,
  table, time} from "./widgets.js";

/** @typedef {import("./route.js").Route} Route */

/** @param {Api.Vanished} x */
const lastPullOf = x => x.last_pull ? [relative(x.last_pull), [x.login, x.client].filter(Boolean).join(" at ")].filter(Boolean).join(" by ")
  : "unknown";

const pageSize = 50;
const filters = {"": "All images", cached: "Cached", pushed: "Pushed", pinned: "Pinned", held: "Held"};
const tagOrders = {"": "Name, A to Z", "-name": "Name, Z to A", last_pull: "Recently pulled"};

/** @param {Api.ImageState | undefined} state */
export function stateBadge(state) {
  const titles = {recalled: "Recalled", quarantined: "Quarantined", deleted_upstream: "Deleted upstream", unavailable: "Unavailable",
    deleted: "Deleted", unsigned: "Unsigned", denied: "Denied upstream", unresolved: "Unresolved"};
  return state && badge(titles[state], "warning");
}

/**
 * A tag's row has the digest that clients get, so its state may be that of a newer image.
 * @param {{state?: Api.ImageState, fails?: boolean}} tag
 */
export function tagBadge({state, fails}) {
  return !state || fails || state === "deleted_upstream" ? stateBadge(state) : badge(`Newer image ${state}`, "warning");
}

/** @param {{retention?: Api.Retention}} x */
export function retentionBadge({retention}) {
  /** @type {Record<string, [string, import("./widgets.js").Tone]>} */
  const badges = {pushed: ["Pushed", "info"], pinned: ["Pinned", "good"], held: ["Held", "warning"], replaced: ["Replaced", ""],
    deleted: ["Deleted", ""]};
  return retention && retention in badges && badge(...badges[retention]);
}

/**
 * @param {Route} route
 * @param {boolean} isAdmin
 */
function listsHeading({view, params}, isAdmin) {
  const kept = {search: params.get("search") ?? "", filter: params.get("filter") ?? ""};
  const status = isAdmin ? useStatus().data : undefined, recalls = isAdmin ? useRecalls().data : undefined;
  /** @type {[string, string, number | undefined][]} */
  const special = [["quarantined", "Quarantined", status?.waiting?.length], ["recalled", "Recalled", recalls?.images.length],
    ["deleted", "Deleted upstream", status?.vanished?.count]];
  /** @type {[Content, string, boolean][]} */
  const others = special.filter(([name, , n]) => n || name === view)
    .map(([name, title, n]) => [`${title} (${count(n ?? 0)})`, href(name), name === view]);
  return heading("Images", isAdmin ? "" : "You see the images that you may pull.",
    segments("Lists", [["Repositories", href("images", "", kept), view === "images"], ["Tags", href("tags", "", kept), view === "tags"],
      ...others]));
}

/** @type {{list: string, data: Api.Page} | undefined} It stays on the screen while the next search is on its way. */
let lastPage;

/**
 * A searchable, sortable list with pages.
 * @param {"repositories" | "tags"} kind
 * @param {Route} route
 * @param {Record<string, string>} orders
 * @param {(page: Api.Page) => Content} show
 */
function pagedList(kind, {name, params}, orders, show) {
  const page = pageNumber(params), offset = (page - 1) * pageSize;
  const [search, filter, sort] = ["search", "filter", "sort"].map(key => params.get(key) ?? "");
  /** @type {import("./api.js").Resource<Api.Page>} */
  const resource = use(withQuery("/api/v1/" + kind,
    {repository: name, search, filter, sort, offset, limit: pageSize, untagged: "true"}), 10);
  if (resource.data) lastPage = {list: kind + name, data: resource.data};
  const nothing = page > 1 ? empty("This page is empty", "Go back to an earlier page.")
    : search || filter ? empty("No stored image matches", "Search for a part of a name or the beginning of a digest, or clear the filter.")
      : name ? empty("This repository has no stored image")
        : empty("No images are stored here yet", "Images appear once a client has pulled or pushed them. ",
          h("a", {href: clientsUrl() + "/"}, "Set up a client"));
  return h("section.card", {},
    h("div.toolbar", {}, searchBox(search, "Search by name or digest"), select("filter", "Filter", filter, filters),
      select("sort", "Sort by", sort, orders)),
    loaded(!resource.error && lastPage?.list === kind + name ? lastPage : resource, data => {
      const rows = data[kind]?.length ?? 0, range = `${count(offset + 1)}–${count(offset + rows)}`;
      return [incomplete(data.silent), rows > 0 ? show(data) : nothing,
        pager(page, data.more, rows === 0 ? "" : data.total === undefined ? range : `${range} of ${count(data.total)}`)];
    }));
}

/** @param {string} repository Returns a link for each list of images that need attention, if the repository has some in it. */
function attentionBadges(repository) {
  const status = useStatus().data;
  /** @type {[string, string, {image: string}[] | undefined][]} */
  const lists = [["quarantined", "quarantined", status?.waiting], ["recalled", "recalled", useRecalls().data?.images],
    ["deleted", "deleted upstream", status?.vanished?.images]];
  return lists.map(([view, state, images = []]) => {
    const n = images.filter(x => repositoryOf(x.image) === repository).length;
    return n > 0 && h("a", {href: href(view)}, badge(`${count(n)} ${state}`, "warning"));
  });
}

/**
 * @param {Api.Repository} r
 * @param {import("./route.js").Params} params of the list of its tags
 */
export const repositoryLink = (r, params = {}) => h("a", {href: href("tags", r.repository, params)}, r.repository);

export const sharingColumns = ["Own|number", "Shared|number"];

/** @param {Api.Repository} r */
export const sharingOf = r => [size(r.own_bytes ?? 0), size(r.shared_bytes ?? 0)];

/** @param {Api.Page} page Explains why the repositories' sizes add up to more than the disk holds. */
export const diskTotal = ({disk}) => disk && h("p.muted", {},
  `Total on disk: ${size(disk.used_bytes)} = ${size(disk.own_bytes)} own + ${size(disk.shared_bytes)} shared (counted once) + `,
  `${size(disk.other_bytes)} in no repository.`, disk.bucket && " Of images in the bucket, only the copies on disk count.");

/**
 * @param {Route} route
 * @param {boolean} isAdmin
 */
export function repositories(route, isAdmin) {
  const kept = {search: route.params.get("search") ?? "", filter: route.params.get("filter") ?? ""};
  const columns = ["Repository|name", (kept.search || kept.filter ? "Matching images" : "Images") + "|number", "On disk|number",
    ...isAdmin ? sharingColumns : [], "Last pull|number"];
  /** @param {Api.Repository} r */
  const row = r => [[repositoryLink(r, kept), retentionBadge(r), isAdmin && attentionBadges(r.repository)],
    count(r.tags), size(r.size_bytes), ...isAdmin ? sharingOf(r) : [], time(r.last_pull)];
  return [listsHeading(route, isAdmin),
    pagedList("repositories", route, {...tagOrders, tags: "Most images", size: "Largest"},
      page => [table(columns, (page.repositories ?? []).map(row)), diskTotal(page)])];
}

/** @param {Api.Tag} tag */
function storedParts({whole, platforms = []}) {
  if (platforms.length === 0) return whole ? "Complete" : h("span.muted", {title: "Some of its layers are not stored"}, "Partial");
  return h("span", {title: platforms.join(", ")}, platforms.length > 2 ? plural(platforms.length, "platform") : platforms.join(", "));
}

/**
 * Returns the buttons that free a repository's space, and a card that accounts for its size.
 * @param {string} repository
 */
function space(repository) {
  /** @type {import("./api.js").Resource<Api.Page>} */
  const {data} = use(withQuery("/api/v1/repositories", {repository}), 10);
  const sizes = data?.sizes ?? {}, isKept = sizes.pinned || sizes.pushed || sizes.held;
  /** @type {[Api.Retention, string, string][]} */
  const kinds = [
    ["pushed", "Pushed", "Stays until you delete it."], ["held", "Held", "Stays until you release its tag."],
    ["pinned", "Pinned", "Stays until you unpin it."],
    ["replaced", "Replaced", "Earlier versions of pushed tags. They stay until you delete them, or a retention rule or push.replaced expires them."],
    ["deleted", "Deleted", `Freed ${deletionDelay()} after the deletion, or when you purge it.`],
    ["uploaded", "Uploaded", `Layers of unfinished pushes, freed after ${deletionDelay()}.`],
    ["cached", "Cached", "Evicted when the space is needed. It may include layers of images that are no longer stored." +
      (isKept ? " The repository can be purged as a whole once nothing else keeps it." : "")],
  ];
  const rows = kinds.filter(([kind]) => sizes[kind]).map(([kind, title, advice]) => [title, h("span.muted", {}, advice), size(sizes[kind] ?? 0)]);
  return {
    buttons: [Boolean(sizes.deleted) && purgeDeleted(repository), Boolean(sizes.cached) && !isKept && purgeRepository(repository)],
    sizes: rows.length > 0 && card("On disk", size(sum(Object.values(sizes), n => n)), incomplete(data?.silent),
      table(["Retention|name", "When it is freed|text", "Size|number"], rows)),
  };
}

/**
 * @param {Route} route its name is a repository, or empty for the tags of all repositories
 * @param {boolean} isAdmin
 */
export function tags(route, isAdmin) {
  const {name} = route, {buttons, sizes} = name && isAdmin ? space(name) : {};
  /** @param {Api.Tag} t */
  const former = ({image, former_tag: tag, is_newest: isNewest, pushed}) =>
    h("p.muted", {}, isNewest ? "Newest image of " : "Formerly ", pushed ? tag : h("a", {href: href("image", `${repositoryOf(image)}:${tag}`)}, tag));
  /** @param {Api.Tag} t */
  const row = t => [
    [h("a", {href: href("image", t.image)}, short(t.image.slice(name ? name.length + 1 : 0))), retentionBadge(t), tagBadge(t),
      t.rejected && badge("Rejected but served", "warning"), t.immutable && badge("Immutable"), t.former_tag && former(t),
      t.pinned_digest && h("p.muted", {}, "Pinned at ", digest(t.pinned_digest))],
    !t.image.includes("@") && digest(t.digest), storedParts(t), size(t.size_bytes), time(t.last_pull),
    ...isAdmin ? [h("div.controls", {"data-key": t.image}, offered(t.image, t, ["admit", "release", "pin", "unpin", "purge", "delete"]))] : [],
  ];
  return [
    name ? h("div", {}, h("nav.crumbs", {"aria-label": "Breadcrumb"}, h("a", {href: href("images")}, "Images")), heading(name, "", buttons))
      : listsHeading(route, isAdmin),
    pagedList("tags", route, tagOrders, page => table(
      ["Image|name", "Digest", "Stored|wrap", "Size|number", "Last pull|number", ...isAdmin ? ["Actions|actions"] : []], (page.tags ?? []).map(row))),
    sizes,
  ];
}

/** @param {Api.Scan | undefined} scan */
export const scanText = scan => scan && [scan.state, scan.because].filter(Boolean).join(": ");

/** @param {Route} route */
export function quarantinedImages(route) {
  /** @param {Api.Waiting} x */
  const row = x => [imageLink(x.image), digest(x.newest), x.from ? relative(x.from) : "when admitted",
    x.dry_run ? "the new version (dry run)" : x.served ? "the previous version" : badge("an error", "warning"), scanText(x.scan), x.rule,
    admit(`${repositoryOf(x.image)}@${x.newest}`)];
  return [listsHeading(route, true), h("section.card", {}, loaded(useStatus(), ({waiting = []}) => waiting.length === 0
    ? empty("No image is in quarantine", "Rules under admit in the configuration can quarantine new versions.")
    : table(["Image|name", "New digest", "Released", "Clients get|wrap", "Scan|text", "Rule", "Actions|actions"],
      waiting.toSorted((a, b) => Number(Boolean(a.served)) - Number(Boolean(b.served))).map(row))))];
}

/** @param {Route} route */
export function recalledImages(route) {
  return [listsHeading(route, true), h("section.card", {}, loaded(useRecalls(), ({images}) => images.length === 0
    ? empty("No image is recalled", "To stop serving an image, open it and choose Recall.")
    : [table(["Image|name", "Reason|text", "By|wrap", "Recalled", "Actions|actions"],
      images.map(r => [imageLink(r.image), r.because, r.by, time(r.recalled), undoRecall(r.image)])),
    h("p.muted", {}, "Nodes keep the copies that they have. This shows who has pulled the last one, and how to remove it:"),
    copyable(`tidepool recall ${shellWord(images[0].image)} --because ${shellWord(images[0].because)} --dry-run`)]))];
}

/** @param {Route} route */
export function deletedImages(route) {
  /** @param {Api.Vanished} x */
  const row = x => [imageLink(x.image), time(x.since), lastPullOf(x), x.served ? "this copy" : badge("an error", "warning"),
    x.state === "evictable" ? badge("may be evicted", "warning") : x.until ? `expires ${relative(x.until)}` : x.state,
    x.state !== "pinned" && pin(x.image)];
  return [listsHeading(route, true), h("section.card", {}, loaded(useStatus(), ({vanished}) => !vanished
    ? empty("No cached image was deleted upstream", "If that happens, it is listed here, because you may have the last copy.")
    : [table(["Image|name", "Deleted", "Last pull|wrap", "Clients get", "Copy", "Actions|actions"], vanished.images.map(row)),
      vanished.count > vanished.images.length && h("p.muted", {}, `And ${count(vanished.count - vanished.images.length)} more.`)]))];
}
