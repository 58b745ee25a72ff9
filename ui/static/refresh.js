// Refreshes an open page. It changes only the nodes that differ, to keep the focus, selection and open sections.

/** A refresh must not change these attributes. */
const userAttributes = new Set(['open', 'aria-pressed', 'data-next', 'data-style']);

/** @param {Element} old @param {Element} next */
function copyAttributes(old, next) {
  for (const { name } of [...old.attributes]) {
    if (!next.hasAttribute(name) && !userAttributes.has(name)) old.removeAttribute(name);
  }
  for (const { name, value } of next.attributes) {
    if (old.getAttribute(name) !== value && !userAttributes.has(name)) old.setAttribute(name, value);
  }
}

/** Updates old to match next. @param {Node} old @param {Node} next */
export function morph(old, next) {
  if (!(old instanceof Element && next instanceof Element)) {
    if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
    return;
  }
  if (old.isEqualNode(next) || old === document.activeElement && old.matches('input, select, textarea')) return;
  if (old.hasAttribute('data-keep')) return; // the result of a form, which a refreshed view lacks
  if (old.id === 'out' && old.getAttribute('data-machine') === next.getAttribute('data-machine')) return;
  if (old.matches(':popover-open #start-label')) return; // it describes the user's choices, which don't change
  if (old.matches(':popover-open')) { // keep the user's input, and refresh only the marked parts
    for (const part of old.querySelectorAll('.always-refresh')) {
      const fresh = next.querySelector(`#${part.id}`);
      if (fresh) morph(part, fresh);
    }
    return;
  }
  copyAttributes(old, next);
  const byID = new Map([...old.children].filter((e) => e.id).map((e) => [e.id, e]));
  const nextIDs = new Set([...next.children].map((e) => e.id));
  /** @type {ChildNode | null} */
  let cursor = old.firstChild;
  const removeCursor = () => {
    const stale = cursor;
    cursor = cursor?.nextSibling ?? null;
    stale?.remove();
  };
  for (const child of [...next.childNodes]) {
    const id = child instanceof Element && child.id;
    const match = id ? byID.get(id)
      : cursor && !(cursor instanceof Element && cursor.id) && cursor.nodeName === child.nodeName ? cursor : null;
    if (!match) {
      old.insertBefore(child, cursor);
      continue;
    }
    // Moving the match would close its dialogs.
    while (cursor && cursor !== match && !(cursor instanceof Element && (!cursor.id || nextIDs.has(cursor.id)))) {
      removeCursor();
    }
    if (match === cursor) cursor = cursor.nextSibling; else old.insertBefore(match, cursor);
    morph(match, child);
  }
  while (cursor) removeCursor();
}

/** Identifies an element in the next page. @param {Element} e */
const identity = (e) => ['href', 'id', 'name', 'value', 'popovertarget']
  .map((name) => e.getAttribute(name) ?? '').join('\n').trim() || e.textContent;

/**
 * Reports whether the hovered element would move. It lays out a hidden copy of the next page to find out.
 * @param {Element} main @param {Element} next
 */
function wouldShift(main, next) {
  const hovered = [...main.querySelectorAll('a:hover, button:hover, summary:hover, label:hover, input:hover')].pop();
  if (!hovered || hovered.closest(':popover-open')) return false; // a dialog never moves
  const probe = /** @type {HTMLElement} */ (next.cloneNode(true));
  probe.className = 'layout-probe';
  main.after(probe);
  const match = [...probe.querySelectorAll(hovered.tagName)].find((e) => identity(e) === identity(hovered));
  const offset = (/** @type {Element} */ e, /** @type {Element} */ top) =>
    e.getBoundingClientRect().top - top.getBoundingClientRect().top;
  const moved = !match || Math.abs(offset(match, probe) - offset(hovered, main)) > 2;
  probe.remove();
  return moved;
}

let lastPointerMove = 0;
addEventListener('pointermove', () => { lastPointerMove = Date.now(); }, { passive: true });

const maxHoverDelay = 20_000; // how long a resting pointer delays a refresh that would move the hovered element
let etag = document.documentElement.dataset.tag ?? '';
let shownIndex = Number(document.documentElement.dataset.index);
let wantedIndex = 0;
let shownCluster = document.documentElement.dataset.cluster; // see encodeClusterState in cluster_state.go
let wantedCluster = shownCluster;
const maxClusterWait = 10_000; // the nodes behind a load balancer may disagree for a long time
let clusterChangedAt = 0;
/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer;
let busy = false;
let queued = false; // refresh again after the current request
let forced = false; // the user is waiting for the result of an action

/** Schedules a refresh if the page is older than this index of the replicated state. @param {number} index */
export function requestIndex(index) {
  wantedIndex = Math.max(wantedIndex, index);
  if (wantedIndex > shownIndex && !timer && !busy) timer = setTimeout(refresh, 300, false);
}

/** Refreshes the page if the encoded cluster state has changed. @param {string} cluster */
export function requestCluster(cluster) {
  if (cluster === wantedCluster) return;
  wantedCluster = cluster;
  clusterChangedAt = Date.now();
  refresh();
}

/** Reports whether the page is behind the stream. A node may answer with a view from before a change. */
function isOutdated() {
  const awaitsCluster = wantedCluster !== shownCluster && Date.now() - clusterChangedAt < maxClusterWait;
  return wantedIndex > shownIndex || awaitsCluster;
}

/** Fetches and applies the view. @param {boolean} [force] even if the hovered element moves */
export async function refresh(force = false) {
  forced ||= force;
  clearTimeout(timer);
  timer = undefined;
  if (busy) {
    queued = true; // the current request may return an older state
    return;
  }
  queued = false;
  busy = true;
  let result = 'failed';
  try {
    result = await fetchView();
  } catch { /* try again below */ }
  busy = false;
  if (queued) timer = setTimeout(refresh, 0, false);
  else if (result === 'failed') timer = setTimeout(refresh, 3000, false);
  else if (result === 'delayed' || isOutdated()) timer = setTimeout(refresh, 1000, false);
}

/** @returns {Promise<'done' | 'delayed' | 'failed'>} "delayed" if the hovered element would have moved */
async function fetchView() {
  const response = await fetch(location.href, { headers: { 'X-View': '1', 'If-None-Match': etag } });
  const { status, headers } = response;
  if (status === 401) location.reload();
  if (status === 429) return 'failed';
  if (status !== 304 && !headers.has('X-Index')) return status >= 500 ? 'failed' : 'done';
  if (status !== 304 && !applyView(await response.text(), response)) return 'delayed';
  shownIndex = Math.max(shownIndex, Number(headers.get('X-Index')));
  shownCluster = headers.get('X-Cluster') ?? '';
  // Behind a load balancer, the view may come from another node than the page did.
  const node = decodeURIComponent(headers.get('X-Node') ?? '');
  for (const name of document.querySelectorAll('.node')) {
    if (node && name.textContent !== node) name.textContent = node;
  }
  return 'done';
}

/** @param {string} html @param {Response} response */
function applyView(html, response) {
  const view = /** @type {HTMLElement} */ (document.getElementById('view'));
  const main = /** @type {HTMLElement} */ (document.getElementById('main'));
  const next = new DOMParser().parseFromString(`<div id="view">${html}</div>`, 'text/html').getElementById('view');
  const fresh = next?.querySelector('main');
  if (!next || !fresh || !forced && Date.now() - lastPointerMove < maxHoverDelay && wouldShift(main, fresh)) {
    return false;
  }
  forced = false;
  morph(view, next);
  etag = response.headers.get('Etag') ?? '';
  document.title = decodeURIComponent(response.headers.get('X-Title') ?? '') || document.title;
  dispatchEvent(new Event('refreshed'));
  return true;
}
