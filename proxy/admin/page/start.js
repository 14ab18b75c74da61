// The start page of the client listener, for developers. It learns about images only from the registry API, as any client does.

import {invalidate, isLoading, request, start, use} from "./api.js";
import {clientGuide, pullCommand, pullExample} from "./clients.js";
import {byId, h, render, scrollOnce} from "./dom.js";
import {count, sentence} from "./format.js";
import {currentRoute, href, hrefWith, withQuery} from "./route.js";
import {brand, card, copyable, empty, heading, loaded, pageNumber, pager, searchBox, table} from "./widgets.js";

const pageSize = 20, namesPerRequest = 1000, maxNames = 20000;

/** @type {Record<string, string>} The credentials that the user has entered. They are never stored. */
let headers = {};
let username = "";

/**
 * Reads a list of the registry API, up to maxNames.
 * @param {string} path
 * @param {"repositories" | "tags"} field
 */
function useNames(path, field) {
  return use(path, 60, async () => {
    /** @type {string[]} */
    const names = [];
    for (let more = true; more && names.length < maxNames;) {
      const response = await request(withQuery(path, {n: namesPerRequest, last: names.at(-1)}), {headers});
      names.push(...(await response.json())[field]);
      more = response.headers.has("Link");
    }
    return names;
  });
}

/** @param {string} tag Signatures and the like belong to their images. */
const isImageTag = tag => !/^sha256-[0-9a-f]{64}/.test(tag);

/** @type {Set<string>} The catalog has a repository for as long as signatures or untagged images are left in it. */
const emptied = new Set();

/** @param {string} repository Finds out whether it has a tag to show. */
function checkTags(repository) {
  const path = `/v2/${repository}/tags/list?n=100`;
  use(path, 60, async () => {
    const response = await request(path, {headers}, [404]);
    const {tags} = await response.json();
    if (!tags?.some(isImageTag) && !response.headers.has("Link")) emptied.add(repository);
    return true;
  });
}

/**
 * @param {string} repository
 * @param {string} tag
 */
function commandFor(repository, tag) {
  const path = `/v2/${repository}/manifests/${tag}`;
  // Only the manifest tells a chart from an image. With these headers, reading it does not count as a pull for retention.
  const options = {headers: {...headers, "Tidepool-Inspect": "free", "Range": "bytes=0-"}};
  /** @type {import("./api.js").Resource<string>} */
  const {data: command, error} = use(path, Infinity, async () => {
    const response = await request(path, options);
    /** @type {{layers?: {mediaType: string}[]}} */
    const {layers = []} = await response.json();
    return pullCommand(location.origin, repository, tag, response.headers.get("Docker-Content-Digest") ?? "", layers.map(layer => layer.mediaType));
  });
  return command ? copyable(command, `the pull command for ${tag}`)
    : h("span.muted", {}, error ? sentence(error.message) : "Loading…");
}

/** @param {Event} event */
function fieldsOf(event) {
  event.preventDefault();
  return new FormData(/** @type {HTMLFormElement} */ (event.target));
}

/** @param {Event} event */
function logIn(event) {
  const fields = fieldsOf(event), bytes = new TextEncoder().encode(`${fields.get("username")}:${fields.get("password")}`);
  headers = {Authorization: "Basic " + btoa(String.fromCharCode(...bytes))};
  username = String(fields.get("username"));
  emptied.clear();
  invalidate();
}

/** @param {string} title A reload forgets the credentials, and all that was read with them. */
const forgetLogin = title => h("button.small", {type: "button", onclick: () => location.reload()}, title);

const loginForm = () => h("form.toolbar", {onsubmit: logIn},
  h("input", {name: "username", placeholder: "Username", "aria-label": "Username", autocomplete: "username"}),
  h("input", {name: "password", type: "password", placeholder: "Password or token", "aria-label": "Password or token",
    autocomplete: "current-password",
    required: true}),
  h("button", {}, "Log in"));

/**
 * @param {string[]} names
 * @param {URLSearchParams} params
 * @param {string[]} columns
 * @param {(name: string) => Content[]} row
 */
function nameList(names, params, columns, row) {
  const search = params.get("search") ?? "", page = pageNumber(params), offset = (page - 1) * pageSize;
  const found = names.filter(name => name.toLowerCase().includes(search.trim().toLowerCase())), shown = found.slice(offset, offset + pageSize);
  return [h("div.toolbar", {}, searchBox(search, "Search by name")),
    shown.length > 0 ? table(columns, shown.map(row)) : empty("No name matches"),
    pager(page, offset + pageSize < found.length, shown.length > 0
      ? `${count(offset + 1)}–${count(offset + shown.length)} of ${count(found.length)}` : ""),
    names.length >= maxNames && h("p.muted", {}, `Only the first ${count(names.length)} names were loaded.`)];
}

/** @param {import("./route.js").Route} route */
function images({view, name, params}) {
  const catalog = useNames("/v2/_catalog", "repositories"), {error} = catalog;
  if (error?.status === 401 || error?.status === 403) {
    return card("Images", "", h("p", {}, headers.Authorization ? sentence(error.message) : "Log in to see the images that you may pull."),
      loginForm(), headers.Authorization && h("div.controls", {}, forgetLogin("Continue without a login")));
  }
  // Only repositories in the catalog are opened: listing the tags of any other one would send a request upstream.
  if (view === "tags" && catalog.data?.includes(name)) {
    return card(name, h("a", {href: href("")}, "All repositories"), loaded(useNames(`/v2/${name}/tags/list`, "tags"), tags =>
      nameList(tags.filter(isImageTag), params, ["Tag|name", "Pull command|text", "Explanation|actions"], tag =>
        [tag, commandFor(name, tag), h("a", {href: hrefWith({why: `${name}:${tag}`})}, "Which digest?")])));
  }
  const none = empty("There are no pushed images to show", "Cached images of other registries are not listed. Pull them by their usual names.");
  const hasNoCatalog = error && error.status >= 400 && error.status < 500; // it hosts no registry
  /** @param {string} repository */
  const row = repository => {
    checkTags(repository);
    return [h("a", {href: href("tags", repository)}, repository)];
  };
  return card("Images", "pushed to this registry", hasNoCatalog ? none : loaded(catalog, all => {
    const names = all.filter(repository => !emptied.has(repository));
    return [names.length === 0 ? none : nameList(names, params, ["Repository|name"], row),
      !headers.Authorization && h("details", {}, h("summary", {}, "Log in to see more"), loginForm())];
  }));
}

/** @param {string} image The form explains it in place, because leaving the page would end the login. */
function why(image) {
  /** @param {Event} event */
  const onsubmit = event => {
    location.assign(hrefWith({why: String(fieldsOf(event).get("image"))}));
    invalidate();
  };
  const input = Object.assign(h("input", {name: "image", placeholder: "alpine:3", "aria-label": "Image", required: true}), {value: image});
  const path = withQuery("/why", {image});
  /** @type {false | import("./api.js").Resource<string>} */
  const answer = image !== "" && use(path, 60, async () => {
    const failures = [400, 401, 403, 404, 408, 429, 500, 502, 503, 504]; // the status is that of the pull
    return (await request(path, {headers: {...headers, Accept: "text/plain"}}, failures)).text();
  });
  return card("Why did I get this image?", "", h("p", {}, "See which digest a pull gets, or why it fails."),
    h("form.toolbar", {onsubmit, "data-key": image}, input, h("button", {}, "Explain")),
    h("div", {id: "why-" + encodeURIComponent(image), role: "status"},
      answer && loaded(answer, text => text.split("\n").map(line => h("p", {}, line)))));
}

/** Returns who is logged in. */
function identity() {
  const {data, error} = useNames("/v2/_catalog", "repositories");
  return headers.Authorization && data && !error && h("div.identity", {}, h("span.muted.user", {}, username || "Logged in with a token"),
    forgetLogin("Log out"));
}

start(() => {
  render(byId("header"), h("div.bar", {}, brand(), identity()));
  const route = currentRoute(), image = route.params.get("why") ?? "";
  /** @type {import("./api.js").Resource<Api.ClientConfigs>} */
  const configs = use(withQuery("/page/clients.json", {url: location.origin}), Infinity);
  render(byId("main"), h("div.stack", {},
    heading(location.host, "A pull-through cache and registry for container images."),
    h("div.grid.two", {},
      card("Pull an image", "", loaded(configs, doc => pullExample(location.origin, doc))),
      why(image)),
    images(route),
    card("Configure a mirror", "so that image names stay as they are", loaded(configs, doc => clientGuide(doc, route.params.get("client"))),
      h("p.muted", {}, "Only well-known public registries are listed. For this server's private registries, ask its operator for the output of ",
        h("code", {}, "tidepool setup CLIENT"), ", or run it with ", h("code", {}, "--registry NAME"), " for each registry."))));
  byId("main").setAttribute("aria-busy", String(isLoading()));
  scrollOnce(image && "why-" + encodeURIComponent(image));
  document.title = [route.name, location.host, "tidepool"].filter(Boolean).join(" · ");
});
