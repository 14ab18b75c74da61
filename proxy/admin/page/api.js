// Reads documents from the server. A view calls use() while it renders and gets what is known so far; it is rendered again whenever a
// response arrives. So a slow document delays only the part of the view that shows it.

export class ApiError extends Error {
  /**
   * @param {string} message
   * @param {number} status 0 if there was no response
   */
  constructor(message, status) {
    super(message);
    this.status = status;
  }
}

/**
 * @template T
 * @typedef {{data?: T, error?: ApiError}} Resource
 */

/** @typedef {Resource<unknown> & {maxAge: number, fetched: number, pending: boolean, read: () => Promise<unknown>}} Entry */

/** @type {Map<string, Entry>} */
const entries = new Map();
/** @type {Set<Entry>} The entries that the current view has used. */
const wanted = new Set();
const maxEntries = 60;
const retryAfter = 3; // seconds, for a request without a response
let onChange = () => {};

/**
 * @param {string} path
 * @param {RequestInit} options
 * @param {number[]} tolerated further statuses that are not errors
 */
export async function request(path, options = {}, tolerated = []) {
  let response;
  try {
    response = await fetch(new URL(path, location.origin), options); // a relative URL would fail if the page's own has credentials
  } catch {
    throw new ApiError("The server does not respond. If you signed in through a proxy, reload the page", 0);
  }
  if (response.ok || tolerated.includes(response.status)) return response;
  const doc = await response.json().catch(() => ({}));
  throw new ApiError(doc.error ?? doc.errors?.[0]?.message ?? `The server responded with status ${response.status}`, response.status);
}

let leastAge = 0;

/**
 * Refreshes documents less often in a large cluster, because most of them are a request to every member.
 * @param {number} members
 */
export function setClusterSize(members) {
  leastAge = members * 0.03;
}

/** @param {Entry} entry */
async function load(entry) {
  const maxAge = entry.error?.status === 0 ? Math.min(entry.maxAge, retryAfter) : entry.maxAge;
  if (entry.pending || performance.now() - entry.fetched < Math.max(maxAge, leastAge) * 1000) return;
  entry.pending = true;
  entry.fetched = performance.now();
  try {
    entry.data = await entry.read();
    entry.error = undefined;
  } catch (error) {
    entry.error = error instanceof ApiError ? error : new ApiError(String(error), 0);
    if (entry.error.status >= 400 && entry.error.status < 500) entry.data = undefined;
  }
  entry.pending = false;
  if (wanted.has(entry)) onChange();
}

/**
 * Returns a document as far as it is known, and keeps it up to date while the view uses it.
 * @template T
 * @param {string} path
 * @param {number} maxAge in seconds
 * @param {() => Promise<T>} read
 * @returns {Resource<T>}
 */
export function use(path, maxAge, read = async () => (await request(path)).json()) {
  const entry = entries.get(path) ?? {maxAge, fetched: -Infinity, pending: false, read};
  entries.delete(path); // the first entry is the least recently used one
  entries.set(path, entry);
  if (entries.size > maxEntries) entries.delete([...entries.keys()][0]);
  wanted.add(entry);
  load(entry);
  return /** @type {Resource<T>} */ (entry);
}

/** Reads everything again, because something has changed on the server. */
export function invalidate() {
  for (const entry of entries.values()) entry.fetched = -Infinity;
  onChange();
}

/** Reports whether the view still lacks a document. */
export const isLoading = () => [...wanted].some(entry => entry.data === undefined && !entry.error);

/**
 * Calls draw now, whenever a document arrives, and when the URL changes.
 * @param {() => void} draw
 */
export function start(draw) {
  const redraw = () => {
    wanted.clear();
    draw();
  };
  let timer = 0;
  onChange = () => {
    timer ||= setTimeout(() => {
      timer = 0;
      redraw();
    }, 10); // responses come in groups
  };
  addEventListener("hashchange", redraw);
  setInterval(() => document.hidden || wanted.forEach(load), 1000);
  redraw();
}

/** Renders the view again after a change of its own state. */
export const update = () => onChange();
