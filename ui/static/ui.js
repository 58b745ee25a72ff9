// Adds live updates, countdowns, filtering, output streaming and shortcuts. All pages can be read without it.
import { openGoTo } from './goto.js';
import { refresh, requestCluster, requestIndex } from './refresh.js';
import { Stream } from './stream.js';

/** @param {string} query @param {ParentNode} from @returns {HTMLElement[]} */
const queryAll = (query, from = document) =>
  [...from.querySelectorAll(query)].filter((e) => e instanceof HTMLElement);
/** @param {string} id */
const byID = (id) => document.getElementById(id);

// A page that searches the history is not refreshed: that would repeat the search every second.
const isStatic = !!document.querySelector('[data-still]');

// The server formats times in the time zone from this cookie.
const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
if (!document.cookie.includes(`ui_zone=${encodeURIComponent(zone)}`)) {
  document.cookie = `ui_zone=${encodeURIComponent(zone)}; path=/ui; max-age=31536000; samesite=lax`;
  refresh();
}

// Use the node's time, because the browser's clock may be wrong.
const clockOffset = Date.parse(document.documentElement.dataset.now ?? '') - performance.now();
const now = () => clockOffset + performance.now();

/** @param {number} s */
const formatOneUnit = (s) => s < 60 ? `${Math.floor(s)} s`
  : s < 3600 ? `${Math.floor(s / 60)} min`
  : s < 172800 ? `${Math.floor(s / 3600)} h`
  : `${Math.floor(s / 86400)} d`;
/** @param {number} a @param {string} large @param {number} b @param {string} small */
const formatTwoUnits = (a, large, b, small) =>
  `${Math.floor(a)} ${large}${b >= 1 ? ` ${String(Math.floor(b)).padStart(2, '0')} ${small}` : ''}`;
/** @param {number} s */
const formatDuration = (s) => s < 60 ? formatOneUnit(s)
  : s < 3600 ? formatTwoUnits(s / 60, 'min', s % 60, 's')
  : s < 172800 ? formatTwoUnits(s / 3600, 'h', s % 3600 / 60, 'min')
  : formatOneUnit(s);
/** @param {Element | null} node @param {string} text */
const setText = (node, text) => { if (node && node.textContent !== text) node.textContent = text; };

let disconnectedAt = 0; // 0 while connected
const timeFormat = new Intl.DateTimeFormat('en-GB', {
  hour: '2-digit', minute: '2-digit', second: '2-digit', timeZone: zone,
});
function updateTimes() {
  if (document.hidden) return;
  for (const small of queryAll('time > small')) {
    const s = (Date.parse(/** @type {HTMLTimeElement} */ (small.parentNode).dateTime) - now()) / 1000;
    setText(small, s < 0 ? `${formatOneUnit(-s)} ago`
      : s >= 3600 && s < 36000 ? `in ${Math.floor(s / 3600)} h ${Math.floor(s % 3600 / 60)} min`
      : `in ${formatOneUnit(s)}`);
  }
  for (const time of queryAll('time.for')) {
    const millis = now() - Date.parse(/** @type {HTMLTimeElement} */ (time).dateTime);
    setText(time, formatDuration(Math.max(millis, 0) / 1000));
  }
  setText(document.querySelector('.clock time'), timeFormat.format(now()));
  const live = byID('live');
  if (live && disconnectedAt && now() - disconnectedAt > 3000) {
    live.className = 'state warn';
    setText(live, `${formatOneUnit((now() - disconnectedAt) / 1000)} old`);
  }
  for (const notice of queryAll('#cut')) notice.hidden = !disconnectedAt || now() - disconnectedAt < 5000;
  if (disconnectedAt) for (const a of queryAll('#cut a')) Object.assign(a, { search: location.search });
}
setInterval(updateTimes, 1000);
setInterval(() => { if (!document.hidden && !isStatic) refresh(); }, 60_000); // charts change as time passes

// Keep the output scrolled to its end, until the user scrolls up.
const hit = byID('hit');
let following = !hit && !new URLSearchParams(location.search).has('after');
/** @param {boolean} on */
function setFollowing(on) {
  following = on;
  const out = byID('out');
  if (on && out) out.scrollTop = out.scrollHeight;
  for (const b of queryAll('[data-follow]')) b.setAttribute('aria-pressed', String(on));
}
const maxOutputNodes = 6000; // users who need more can open the raw output
/** @param {{next: number, style: string, html: string, final: boolean}} chunk */
function appendChunk(chunk) {
  const out = byID('out');
  if (!out) return;
  out.append(...new DOMParser().parseFromString(`<pre>\n${chunk.html}</pre>`, 'text/html')
    .querySelector('pre')?.childNodes ?? []);
  out.dataset.next = String(chunk.next);
  out.dataset.style = chunk.style;
  while (out.childNodes.length > maxOutputNodes) out.firstChild?.remove();
  if (chunk.final) delete out.dataset.run;
  if (following) setFollowing(true);
}

/** Handles a message from the stream. @param {import('./stream.js').Message} message */
function onMessage({ kind, data }) {
  if (kind === 'piece') appendChunk(data);
  else if (kind === 'disconnected') disconnectedAt ||= now();
  else {
    const live = byID('live');
    if (disconnectedAt && live) {
      live.className = 'state ok';
      setText(live, 'live');
      disconnectedAt = 0;
      refresh();
    }
    requestCluster(data.cluster);
    if (!isStatic) requestIndex(data.index);
  }
}
/** @type {(state: import('./stream.js').TabState) => void} */
let report;
if ('SharedWorker' in window) {
  const { port } = new SharedWorker(new URL('./worker.js', import.meta.url), { type: 'module' });
  port.onmessage = (e) => onMessage(e.data);
  report = (state) => port.postMessage(state);
} else report = new Stream().join(onMessage);
function reportState(visible = !document.hidden) {
  const { run, machine, next = '0', style = '' } = byID('out')?.dataset ?? {};
  report({ visible, follow: run && machine ? { run, machine, next, style } : undefined });
}
document.addEventListener('visibilitychange', () => reportState());
addEventListener('pagehide', () => reportState(false));
addEventListener('pageshow', () => reportState());
setInterval(() => { if (!document.hidden) reportState(); }, 30_000);

// A filter goes into the URL and the node applies it, because the node knows more about a row than the page shows.
/** @type {ReturnType<typeof setTimeout> | undefined} */
let filterTimer;
/** @param {HTMLInputElement} input */
function filter(input) {
  clearTimeout(filterTimer);
  filterTimer = setTimeout(() => {
    const to = new URL(location.href);
    if (input.value) to.searchParams.set(input.name, input.value); else to.searchParams.delete(input.name);
    history.replaceState(null, '', to);
    refresh(true);
  }, 150);
}

// Selecting a machine reloads the page. Keep the scroll position, or scroll to the panel if it is below the list.
const panel = byID('panel');
const isSideBySide = () => matchMedia('(min-width: 64.01rem)').matches;
document.addEventListener('click', ({ target }) => {
  const link = target instanceof Element && target.closest('main a');
  if (!(link instanceof HTMLAnchorElement) || link.pathname !== location.pathname
    || !link.search.includes('machine=')) return;
  link.hash = isSideBySide() ? '' : 'panel';
  const position = { to: link.href, link: link.search, y: scrollY, open: queryAll('details[open]').map((d) => d.id) };
  if (isSideBySide()) sessionStorage.setItem('place', JSON.stringify(position));
});
const position = JSON.parse(sessionStorage.getItem('place') ?? '{}');
sessionStorage.removeItem('place');
if (position.to === location.href) {
  for (const id of position.open) byID(id)?.setAttribute('open', '');
  scrollTo(0, position.y);
  queryAll('main a').find((a) => a instanceof HTMLAnchorElement && a.search === position.link)
    ?.focus({ preventScroll: true });
}

// Show the line that was asked for among its neighbors. The focus lets the keyboard scroll, or go to the next hit.
if (hit?.parentElement) {
  hit.parentElement.scrollTop = hit.offsetTop - hit.parentElement.clientHeight / 3;
  hit.scrollIntoView({ block: 'nearest' });
  addEventListener('load', () => (byID('next-hit') ?? byID('out'))?.focus({ preventScroll: true }));
}

// A chart names the bar under the pointer or the focus. The arrow keys move along a row.
const barName = document.createElement('div');
Object.assign(barName, { className: 'bar-name', hidden: true, ariaHidden: 'true' });
document.body.append(barName);
/** @param {Event} e */
function nameBar({ target, type }) {
  const bar = type !== 'focusout' && target instanceof Element
    && (target.closest('.lanes svg a') ?? document.querySelector('.lanes svg a:focus-visible'));
  barName.hidden = !bar;
  if (!bar) return;
  setText(barName, bar.querySelector('title')?.textContent ?? '');
  const { left, top, bottom } = bar.getBoundingClientRect();
  const maxLeft = document.documentElement.clientWidth - barName.offsetWidth - 8;
  const y = bottom + 6 + barName.offsetHeight <= innerHeight ? bottom + 6 : top - 6 - barName.offsetHeight;
  barName.style.translate = `${Math.max(Math.min(left, maxLeft), 0)}px ${y + scrollY}px`;
}
for (const type of ['pointerover', 'focusin', 'focusout']) document.addEventListener(type, nameBar);
document.addEventListener('keydown', ({ target, key }) => {
  if (key === 'Escape') barName.hidden = true;
  if (!(target instanceof SVGAElement) || (key !== 'ArrowLeft' && key !== 'ArrowRight')) return;
  const bars = [...target.ownerSVGElement?.querySelectorAll('a') ?? []]
    .sort((a, b) => a.getBoundingClientRect().left - b.getBoundingClientRect().left);
  bars[bars.findIndex((bar) => bar.isSameNode(target)) + (key === 'ArrowRight' ? 1 : -1)]?.focus();
});

// Tab stays within an open dialog.
document.addEventListener('keydown', (e) => {
  const dialog = document.querySelector('.dialog:popover-open');
  if (e.key !== 'Tab' || !dialog) return;
  const stops = queryAll('a, summary, :enabled:not([type=hidden], fieldset, option)', dialog)
    .filter((stop) => stop.checkVisibility());
  if (e.shiftKey) stops.reverse();
  const last = stops.at(-1);
  const isRadioOfLast = last instanceof HTMLInputElement && last.type === 'radio'
    && e.target instanceof HTMLInputElement && e.target.name === last.name;
  if (e.target !== last && !isRadioOfLast && dialog.contains(document.activeElement)) return;
  e.preventDefault();
  const first = stops[0];
  const checked = first instanceof HTMLInputElement && first.type === 'radio'
    && queryAll(`[name="${first.name}"]:checked`, dialog)[0];
  (checked || first)?.focus();
});

// The URL's hash may name a dialog to open or a field to focus. An open dialog takes the focus.
function openHash() {
  const element = byID(location.hash.slice(1));
  if (element?.popover) element.showPopover();
  else if (element instanceof HTMLInputElement) element.focus();
  else return;
  history.replaceState(null, '', location.pathname + location.search);
}
addEventListener('hashchange', openHash);
document.addEventListener('toggle', ({ target }) => {
  if (!(target instanceof HTMLElement) || !target.matches(':popover-open')
    || target.contains(document.activeElement)) return;
  queryAll('input:checked, input:not([type=hidden], [type=radio]), textarea, select, button', target)
    .find((e) => e.matches(':enabled'))?.focus();
}, true);

// Put the hours that the user expands into the URL, so that Back and shared links show them.
document.addEventListener('toggle', ({ target }) => {
  if (!(target instanceof HTMLDetailsElement) || !target.dataset.hour) return;
  const to = new URL(location.href);
  to.searchParams.delete('hour');
  for (const hour of queryAll('[data-hour][open]')) to.searchParams.append('hour', hour.dataset.hour ?? '');
  history.replaceState(null, '', to);
}, true);

// Put the default machine into the URL, so that a refresh does not select another one.
const chosen = panel?.dataset.chosen;
const pageURL = new URL(location.href);
if (chosen && !pageURL.searchParams.has('machine')) {
  pageURL.searchParams.set('machine', chosen);
  history.replaceState(null, '', pageURL);
}

/** Counts the typed machines on the Start dialog's button, and returns their number. */
function countTypedMachines() {
  const field = byID('machines');
  if (!(field instanceof HTMLTextAreaElement)) return 0;
  const { size } = new Set(field.value.match(/[^\s,]+/g));
  const machines = size === 1 ? '1 machine' : `${size ? size.toLocaleString('en') : 'these'} machines`;
  setText(document.querySelector('#start-label .on-some'), `Start on ${machines}`);
  return size;
}

/** Continues a search of the history that stopped early. */
function continueSearch() {
  const link = document.querySelector('a[data-continue]');
  if (!(link instanceof HTMLAnchorElement) || link.href === location.href) return;
  setText(link, 'searching further');
  history.replaceState(null, '', link.href);
  refresh(true);
}

/** Runs after loading, and after every refresh. */
function initPage() {
  continueSearch();
  for (const e of queryAll('[data-follow], [data-wrap], [data-copy]')) e.hidden = false;
  countTypedMachines();
  setFollowing(following);
  reportState();
  updateTimes();
}
addEventListener('refreshed', initPage);

document.addEventListener('input', ({ target }) => {
  if (target instanceof HTMLInputElement && 'filter' in target.dataset) filter(target);
  if (target instanceof HTMLTextAreaElement && target.id === 'machines' && countTypedMachines() > 0) {
    const onlyThese = target.form?.querySelector('[name=on][value=some]');
    if (onlyThese instanceof HTMLInputElement) onlyThese.checked = true;
  }
});

// Keys change the closed menu of groups at once, so such a choice waits for Enter.
let isBrowsingGroups = false;
/** @param {HTMLSelectElement} menu */
function showGroup(menu) {
  const back = location.pathname + location.search;
  location.href = `/ui/group?${new URLSearchParams({ group: menu.value, back })}`;
}
document.addEventListener('keydown', ({ target, key, altKey }) => {
  if (!(target instanceof HTMLSelectElement) || target.id !== 'group') return;
  isBrowsingGroups = !altKey && !['Enter', ' ', 'F4', 'Tab'].includes(key);
  if (key === 'Enter' && target.value !== (group ?? '')) showGroup(target);
});
document.addEventListener('keyup', () => { isBrowsingGroups = false; });
document.addEventListener('focusout', ({ target }) => {
  if (target instanceof HTMLSelectElement && target.id === 'group') target.form?.reset();
});
document.addEventListener('change', ({ target }) => {
  if (target instanceof HTMLSelectElement && target.id === 'group' && !isBrowsingGroups) showGroup(target);
  // Preview a maintenance window while the user edits it. A click on Begin also ends the edit. The preview must not
  // change during that click, or the node would take it for one that the user has seen.
  const draft = target instanceof HTMLInputElement && target.form;
  if (draft && 'preview' in draft.dataset && !draft.querySelector('.primary:hover')) {
    history.replaceState(null, '', `?${new URLSearchParams(/** @type {any} */ (new FormData(draft)))}`);
    refresh(true);
  }
});
document.addEventListener('scroll', ({ target }) => {
  if (target instanceof HTMLElement && target.id === 'out') {
    const atEnd = target.scrollHeight - target.scrollTop - target.clientHeight < 8;
    if (atEnd !== following) setFollowing(atEnd);
  }
}, { capture: true, passive: true });
// A rejected form keeps the user's input, and shows the error above its button.
document.addEventListener('submit', async (e) => {
  const { target: form, submitter } = e;
  if (!(form instanceof HTMLFormElement) || form.method !== 'post') return;
  submitter?.setAttribute('aria-busy', 'true');
  if ('slow' in form.dataset) return; // the response is a new page
  e.preventDefault();
  let message = 'No node answers. Try again in a moment.';
  try {
    const body = new URLSearchParams(/** @type {any} */ (new FormData(form)));
    const response = await fetch(form.action, { method: 'post', body, headers: { 'X-View': '1' } });
    if (response.ok) {
      if (new URL(response.url).pathname !== location.pathname) {
        location.href = response.url;
        return;
      }
      submitter?.removeAttribute('aria-busy');
      const dialog = form.closest('[popover]');
      if (dialog instanceof HTMLElement) dialog.hidePopover();
      if (pageURL.search && 'preview' in form.dataset) history.replaceState(null, '', response.url);
      refresh(true);
      return;
    }
    const page = new DOMParser().parseFromString(await response.text(), 'text/html');
    message = queryAll('h1 ~ p:not(.dim), h1 ~ pre', page)
      .map((p) => p.textContent.replace(/^(?!spctl)[a-z](?=[a-z']*[ ,:])/, (c) => c.toUpperCase())).join(' ');
  } catch { /* show the default message */ }
  submitter?.removeAttribute('aria-busy');
  form.querySelector('[role=alert]')?.remove();
  const alert = document.createElement('p');
  alert.role = 'alert';
  alert.className = 'state bad';
  alert.textContent = message;
  (submitter?.parentElement ?? form).before(alert);
});
document.addEventListener('click', async ({ target }) => {
  if (target instanceof Element && !target.closest('#pages')) byID('pages')?.removeAttribute('open');
  const button = target instanceof Element && target.closest('button');
  if (!button) return;
  if (button.dataset.follow) setFollowing(!following);
  if ('wrap' in button.dataset) {
    button.setAttribute('aria-pressed', String(button.closest('.panel')?.classList.toggle('wrap')));
  }
  if (button.dataset.copy) {
    // Without TLS there is no clipboard, so show the text for the user to copy.
    if (navigator.clipboard) await navigator.clipboard.writeText(button.dataset.copy);
    setText(button, navigator.clipboard ? 'Copied' : button.dataset.copy);
  }
});

document.addEventListener('keydown', (e) => {
  if (e.key === 'k' && (e.ctrlKey || e.metaKey) && !e.altKey) openGoTo(e);
});
document.addEventListener('click', (e) => {
  if (e.target instanceof Element && e.target.closest('a[href^="/ui/goto"]')) openGoTo(e);
});

// Keyboard shortcuts, which can be turned off (WCAG 2.1.4).
const keyHelp = byID('keys');
const keyToggle = keyHelp?.querySelector('button');
/** @type {Record<string, string>} */
const pages = {
  o: '', j: 'jobs', r: 'runs', a: 'activity', t: 'timeline', m: 'machines',
  w: 'maintenance', n: 'notifications', c: 'cluster',
};
const group = pageURL.searchParams.get('group');
/** @param {string} path */
const withGroup = (path) => group ? `${path}?${new URLSearchParams({ group })}` : path;
let keysEnabled = localStorage.getItem('keys') !== 'off';
let gPressedAt = -2000;
if (keyHelp && keyToggle) {
  const updateLabel = () => setText(keyToggle, keysEnabled ? 'Turn keys off' : 'Turn keys on');
  keyHelp.hidden = false;
  keyToggle.addEventListener('click', () => {
    keysEnabled = !keysEnabled;
    localStorage.setItem('keys', keysEnabled ? 'on' : 'off');
    updateLabel();
  });
  updateLabel();
}
document.addEventListener('keydown', (e) => {
  const { target, key } = e;
  const field = target instanceof Element && target.closest('input, textarea, select');
  if (key === 'Escape' && target instanceof HTMLInputElement && 'filter' in target.dataset) {
    target.value = '';
    filter(target);
  }
  if (!keysEnabled || e.ctrlKey || e.metaKey || e.altKey || field) return;
  if (key === '/') {
    e.preventDefault();
    const find = byID('q');
    if (find) find.focus(); else location.href = `${withGroup('/ui/jobs')}#q`;
  } else if (key === 'g') gPressedAt = performance.now();
  else if (key in pages && performance.now() - gPressedAt < 1500) location.href = withGroup(`/ui/${pages[key]}`);
});

initPage();
openHash();
