// What an open page needs a script for: to stay new, countdowns, the filter as you type, following output, keys. All can be read without.
import { refresh, want } from './refresh.js';
import { Stream } from './stream.js';

/** @param {string} query @param {ParentNode} from @returns {HTMLElement[]} */
const all = (query, from = document) => [...from.querySelectorAll(query)].filter((e) => e instanceof HTMLElement);
/** @param {string} id */
const byID = (id) => document.getElementById(id);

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
setInterval(() => { if (!document.hidden) refresh(); }, 60_000); // charts move on by themselves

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
    want(data.index);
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

// Filter: every word has to occur in the row, or in the heading of its group.
/** @param {HTMLInputElement} input */
function filter(input) {
  const list = byID(input.dataset.filter ?? '');
  if (!list) return;
  const words = input.value.toLowerCase().split(/\s+/).filter(Boolean);
  let n = 0;
  for (const row of all('tbody tr:not(.gr), ul > li', list)) {
    const text = `${row.textContent} ${row.parentElement?.querySelector('.gr th')?.firstChild?.nodeValue ?? ''}`.toLowerCase();
    row.hidden = !words.every((w) => text.includes(w));
    if (!row.hidden) n++;
  }
  for (const body of all('tbody.group', list)) body.hidden = !body.querySelector('tr:not(.gr):not([hidden])');
  put(document.querySelector(`[data-count=${list.id}]`), words.length ? `${n} found` : '');
  const none = document.querySelector(`[data-none=${list.id}]`);
  if (none instanceof HTMLElement) none.hidden = n > 0;
}

// The machine that a run's page chose stays, whatever becomes of the others.
const chosen = byID('panel')?.dataset.chosen;
const here = new URL(location.href);
if (chosen && !here.searchParams.has('machine')) {
  here.searchParams.set('machine', chosen);
  history.replaceState(null, '', here);
}

/** Does what has to be done anew whenever the page has changed. */
function dress() {
  for (const e of all('[data-follow], [data-wrap], [data-copy]')) e.hidden = false;
  for (const input of all('[data-filter]')) if (/** @type {HTMLInputElement} */ (input).value) filter(/** @type {HTMLInputElement} */ (input));
  follow(follows);
  tell();
  tick();
}
addEventListener('refreshed', dress);

document.addEventListener('input', ({ target }) => {
  if (target instanceof HTMLInputElement && target.dataset.filter) filter(target);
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
    said = all('h1 ~ p:not(.dim), h1 ~ pre', page).map((p) => p.textContent.charAt(0).toUpperCase() + p.textContent.slice(1)).join(' ');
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

// Keys, which can be turned off (WCAG 2.1.4).
const line = byID('keys');
const off = line?.querySelector('button');
/** @type {Record<string, string>} */
const pages = { o: '', j: 'jobs', t: 'timeline', m: 'machines', w: 'maintenance', n: 'notifications', c: 'cluster' };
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
  if (key === 'Escape' && target instanceof HTMLInputElement && target.dataset.filter) { target.value = ''; filter(target); }
  if (!keys || e.ctrlKey || e.metaKey || e.altKey || field) return;
  if (key === '/') {
    e.preventDefault();
    const find = byID('q');
    if (find) find.focus(); else location.href = '/ui/jobs';
  } else if (key === 'g') g = performance.now();
  else if (key in pages && performance.now() - g < 1500) location.href = `/ui/${pages[key]}`;
});

dress();
