// What an open page needs a script for: to stay new, countdowns, the filter as you type, following output, keys. All can be read without.
import { goTo } from './goto.js';
import { refresh, want } from './refresh.js';
import { Stream } from './stream.js';

/** @param {string} query @param {ParentNode} from @returns {HTMLElement[]} */
const all = (query, from = document) => [...from.querySelectorAll(query)].filter((e) => e instanceof HTMLElement);
/** @param {string} id */
const byID = (id) => document.getElementById(id);

// A page that searches the history is not refreshed: that would repeat the search every second.
const still = !!document.querySelector('[data-still]');

// The server writes times in the reader's zone, once it knows it.
const zone = Intl.DateTimeFormat().resolvedOptions().timeZone;
if (!document.cookie.includes(`ui_zone=${encodeURIComponent(zone)}`)) {
  document.cookie = `ui_zone=${encodeURIComponent(zone)}; path=/ui; max-age=31536000; samesite=lax`;
  refresh();
}

// Time is the node's, not this computer's: its clock may be wrong.
const began = Date.parse(document.documentElement.dataset.now ?? '') - performance.now();
const now = () => began + performance.now();

/** @param {number} s */
const unit = (s) => s < 60 ? `${Math.floor(s)} s` : s < 3600 ? `${Math.floor(s / 60)} min` : s < 172800 ? `${Math.floor(s / 3600)} h` : `${Math.floor(s / 86400)} d`;
/** @param {number} a @param {string} large @param {number} b @param {string} small */
const pair = (a, large, b, small) => `${Math.floor(a)} ${large}${b >= 1 ? ` ${String(Math.floor(b)).padStart(2, '0')} ${small}` : ''}`;
/** @param {number} s */
const exact = (s) => s < 60 ? unit(s) : s < 3600 ? pair(s / 60, 'min', s % 60, 's') : s < 172800 ? pair(s / 3600, 'h', s % 3600 / 60, 'min') : unit(s);
/** @param {Element | null} node @param {string} text */
const put = (node, text) => { if (node && node.textContent !== text) node.textContent = text; };

let cut = 0; // since when no node answers
const wall = new Intl.DateTimeFormat('en-GB', { hour: '2-digit', minute: '2-digit', second: '2-digit', timeZone: zone });
function tick() {
  if (document.hidden) return;
  for (const small of all('time > small')) {
    const s = (Date.parse(/** @type {HTMLTimeElement} */ (small.parentNode).dateTime) - now()) / 1000;
    put(small, s < 0 ? `${unit(-s)} ago` : s >= 3600 && s < 36000 ? `in ${Math.floor(s / 3600)} h ${Math.floor(s % 3600 / 60)} min` : `in ${unit(s)}`);
  }
  for (const time of all('time.for')) put(time, exact(Math.max(now() - Date.parse(/** @type {HTMLTimeElement} */ (time).dateTime), 0) / 1000));
  put(document.querySelector('.clock time'), wall.format(now()));
  const live = byID('live');
  if (live && cut && now() - cut > 3000) {
    live.className = 'state warn';
    put(live, `${unit((now() - cut) / 1000)} old`);
  }
  for (const notice of all('#cut')) notice.hidden = !cut || now() - cut < 5000;
  if (cut) for (const a of all('#cut a')) Object.assign(a, { search: location.search });
}
setInterval(tick, 1000);
setInterval(() => { if (!document.hidden && !still) refresh(); }, 60_000); // charts move on by themselves

// Output: stay at its end while the reader is there; scrolling up stops that.
let follows = true;
/** @param {boolean} on */
function follow(on) {
  follows = on;
  const out = byID('out');
  if (on && out) out.scrollTop = out.scrollHeight;
  for (const b of all('[data-follow]')) b.setAttribute('aria-pressed', String(on));
}
const mostShown = 3000; // nodes of output: who needs more opens all of it
/** @param {{next: number, style: string, html: string, final: boolean}} piece */
function write(piece) {
  const out = byID('out');
  if (!out) return;
  out.append(...new DOMParser().parseFromString(`<pre>\n${piece.html}</pre>`, 'text/html').querySelector('pre')?.childNodes ?? []);
  out.dataset.next = String(piece.next);
  out.dataset.style = piece.style;
  while (out.childNodes.length > mostShown) out.firstChild?.remove();
  if (piece.final) delete out.dataset.run;
  if (follows) follow(true);
}

// The stream of this browser.
/** @param {import('./stream.js').Word} word */
function hear({ kind, data }) {
  if (kind === 'piece') write(data);
  else if (kind === 'cut') cut ||= now();
  else {
    const live = byID('live');
    if (cut && live) {
      live.className = 'state ok';
      put(live, 'live');
      cut = 0;
      refresh();
    }
    if (data.leader !== leader) refresh();
    leader = data.leader;
    if (!still) want(data.index);
  }
}
/** @type {string | undefined} */
let leader = document.documentElement.dataset.leader;
/** @type {(wish: import('./stream.js').Wish) => void} */
let speak;
if ('SharedWorker' in window) {
  const { port } = new SharedWorker(new URL('./worker.js', import.meta.url), { type: 'module' });
  port.onmessage = (e) => hear(e.data);
  speak = (wish) => port.postMessage(wish);
} else speak = new Stream().join(hear);
function tell(shown = !document.hidden) {
  const { run, machine, next = '0', style = '' } = byID('out')?.dataset ?? {};
  speak({ shown, follow: run && machine ? { run, machine, next, style } : undefined });
}
document.addEventListener('visibilitychange', () => tell());
addEventListener('pagehide', () => tell(false));
addEventListener('pageshow', () => tell());
setInterval(() => { if (!document.hidden) tell(); }, 30_000);

// What is typed into a filter goes into the address, and the node answers: it knows more about a row than the row shows.
/** @type {ReturnType<typeof setTimeout> | undefined} */
let typing;
/** @param {HTMLInputElement} input */
function filter(input) {
  clearTimeout(typing);
  typing = setTimeout(() => {
    const to = new URL(location.href);
    if (input.value) to.searchParams.set(input.name, input.value); else to.searchParams.delete(input.name);
    history.replaceState(null, '', to);
    refresh(true);
  }, 150);
}

// Choosing from the list beside a panel loads the page again. The list keeps its place; where the panel is below the list, the page goes there.
const panel = byID('panel');
const beside = () => matchMedia('(min-width: 64.01rem)').matches;
document.addEventListener('click', ({ target }) => {
  const link = target instanceof Element && target.closest('main a');
  if (!(link instanceof HTMLAnchorElement) || link.pathname !== location.pathname || !link.search.includes('machine=')) return;
  link.hash = beside() ? '' : 'panel';
  const place = { to: link.href, link: link.search, y: scrollY, open: all('details[open]').map((d) => d.id) };
  if (beside()) sessionStorage.setItem('place', JSON.stringify(place));
});
const place = JSON.parse(sessionStorage.getItem('place') ?? '{}');
sessionStorage.removeItem('place');
if (place.to === location.href) {
  for (const id of place.open) byID(id)?.setAttribute('open', '');
  scrollTo(0, place.y);
  all('main a').find((a) => a instanceof HTMLAnchorElement && a.search === place.link)?.focus({ preventScroll: true });
}

// An address may name a dialog to open, or a field to type in. A dialog takes the focus.
function arrive() {
  const named = byID(location.hash.slice(1));
  if (named?.popover) named.showPopover();
  else if (named instanceof HTMLInputElement) named.focus();
  else return;
  history.replaceState(null, '', location.pathname + location.search);
}
addEventListener('hashchange', arrive);
document.addEventListener('toggle', ({ target }) => {
  if (!(target instanceof HTMLElement) || !target.matches(':popover-open') || target.contains(document.activeElement)) return;
  all('input:checked, input:not([type=hidden], [type=radio]), textarea, select, button', target).find((e) => e.matches(':enabled'))?.focus();
}, true);

// The machine that a run's page chose stays, whatever becomes of the others.
const chosen = panel?.dataset.chosen;
const here = new URL(location.href);
if (chosen && !here.searchParams.has('machine')) {
  here.searchParams.set('machine', chosen);
  history.replaceState(null, '', here);
}

/** Counts the typed machines on the Start dialog's button, and returns their number. */
function countTypedMachines() {
  const field = byID('machines');
  if (!(field instanceof HTMLTextAreaElement)) return 0;
  const { size } = new Set(field.value.match(/[^\s,]+/g));
  const machines = size === 1 ? '1 machine' : `${size ? size.toLocaleString('en') : 'these'} machines`;
  put(document.querySelector('#start-label .on-some'), `Start on ${machines}`);
  return size;
}

/** Does what has to be done anew whenever the page has changed. */
function dress() {
  for (const e of all('[data-follow], [data-wrap], [data-copy]')) e.hidden = false;
  countTypedMachines();
  follow(follows);
  tell();
  tick();
}
addEventListener('refreshed', dress);

document.addEventListener('input', ({ target }) => {
  if (target instanceof HTMLInputElement && 'filter' in target.dataset) filter(target);
  if (target instanceof HTMLTextAreaElement && target.id === 'machines' && countTypedMachines() > 0) {
    const onlyThese = target.form?.querySelector('[name=on][value=some]');
    if (onlyThese instanceof HTMLInputElement) onlyThese.checked = true;
  }
});
document.addEventListener('change', ({ target }) => {
  if (target instanceof HTMLSelectElement && target.id === 'group') location.href = `/ui/group?${new URLSearchParams({ group: target.value, back: location.pathname + location.search })}`;
  // What a maintenance would cover is said while it is being thought of.
  const draft = target instanceof HTMLInputElement && target.form;
  if (draft && 'preview' in draft.dataset) {
    history.replaceState(null, '', `?${new URLSearchParams(/** @type {any} */ (new FormData(draft)))}`);
    refresh(true);
  }
});
document.addEventListener('scroll', ({ target }) => {
  if (target instanceof HTMLElement && target.id === 'out') {
    const at = target.scrollHeight - target.scrollTop - target.clientHeight < 8;
    if (at !== follows) follow(at);
  }
}, { capture: true, passive: true });
// A form that is refused says so above its button; what was typed stays.
document.addEventListener('submit', async (e) => {
  const { target: form, submitter } = e;
  if (!(form instanceof HTMLFormElement) || form.method !== 'post') return;
  submitter?.setAttribute('aria-busy', 'true');
  if ('slow' in form.dataset) return; // it answers with a page of its own
  e.preventDefault();
  let said = 'No node answers. Try again in a moment.';
  try {
    const body = new URLSearchParams(/** @type {any} */ (new FormData(form)));
    const answer = await fetch(form.action, { method: 'post', body, headers: { 'X-View': '1' } });
    if (answer.ok) {
      if (new URL(answer.url).pathname !== location.pathname) {
        location.href = answer.url;
        return;
      }
      submitter?.removeAttribute('aria-busy');
      const ask = form.closest('[popover]');
      if (ask instanceof HTMLElement) ask.hidePopover();
      if (here.search && 'preview' in form.dataset) history.replaceState(null, '', answer.url);
      refresh(true);
      return;
    }
    const page = new DOMParser().parseFromString(await answer.text(), 'text/html');
    said = all('h1 ~ p:not(.dim), h1 ~ pre', page).map((p) => p.textContent.replace(/^(?!spctl)[a-z](?=[a-z']*[ ,:])/, (c) => c.toUpperCase())).join(' ');
  } catch { /* as said */ }
  submitter?.removeAttribute('aria-busy');
  form.querySelector('[role=alert]')?.remove();
  const alert = document.createElement('p');
  alert.role = 'alert';
  alert.className = 'state bad';
  alert.textContent = said;
  (submitter?.parentElement ?? form).before(alert);
});
document.addEventListener('click', async ({ target }) => {
  if (target instanceof Element && !target.closest('#pages')) byID('pages')?.removeAttribute('open');
  const button = target instanceof Element && target.closest('button');
  if (!button) return;
  if (button.dataset.follow) follow(!follows);
  if ('wrap' in button.dataset) button.setAttribute('aria-pressed', String(button.closest('.panel')?.classList.toggle('wrap')));
  if (button.dataset.copy) {
    // Without TLS a page may not write to the clipboard: then it can at least be marked, and copied by hand.
    if (navigator.clipboard) await navigator.clipboard.writeText(button.dataset.copy);
    put(button, navigator.clipboard ? 'Copied' : button.dataset.copy);
  }
});

document.addEventListener('keydown', (e) => { if (e.key === 'k' && (e.ctrlKey || e.metaKey) && !e.altKey) goTo(e); });
document.addEventListener('click', (e) => { if (e.target instanceof Element && e.target.closest('a[href^="/ui/goto"]')) goTo(e); });

// Keys, which can be turned off (WCAG 2.1.4).
const line = byID('keys');
const off = line?.querySelector('button');
/** @type {Record<string, string>} */
const pages = { o: '', j: 'jobs', r: 'runs', a: 'activity', t: 'timeline', m: 'machines', w: 'maintenance', n: 'notifications', c: 'cluster' };
const group = here.searchParams.get('group');
/** @param {string} path */
const inGroup = (path) => group ? `${path}?${new URLSearchParams({ group })}` : path;
let keys = localStorage.getItem('keys') !== 'off';
let g = -2000;
if (line && off) {
  const name = () => put(off, keys ? 'Turn keys off' : 'Turn keys on');
  line.hidden = false;
  off.addEventListener('click', () => { keys = !keys; localStorage.setItem('keys', keys ? 'on' : 'off'); name(); });
  name();
}
document.addEventListener('keydown', (e) => {
  const { target, key } = e;
  const field = target instanceof Element && target.closest('input, textarea, select');
  if (key === 'Escape' && target instanceof HTMLInputElement && 'filter' in target.dataset) { target.value = ''; filter(target); }
  if (!keys || e.ctrlKey || e.metaKey || e.altKey || field) return;
  if (key === '/') {
    e.preventDefault();
    const find = byID('q');
    if (find) find.focus(); else location.href = `${inGroup('/ui/jobs')}#q`;
  } else if (key === 'g') g = performance.now();
  else if (key in pages && performance.now() - g < 1500) location.href = inGroup(`/ui/${pages[key]}`);
});

dress();
arrive();
