// Keeps an open page new: fetches its view, and changes what is different, so that focus, selection and open parts stay.

/** What the reader does with an element is the reader's. */
const own = new Set(['open', 'aria-pressed', 'data-next', 'data-style']);

/** @param {Element} old @param {Element} next */
function attributes(old, next) {
  for (const { name } of [...old.attributes]) if (!next.hasAttribute(name) && !own.has(name)) old.removeAttribute(name);
  for (const { name, value } of next.attributes) if (old.getAttribute(name) !== value && !own.has(name)) old.setAttribute(name, value);
}

/** Makes a node like another one. @param {Node} old @param {Node} next */
export function morph(old, next) {
  if (!(old instanceof Element && next instanceof Element)) {
    if (old.nodeValue !== next.nodeValue) old.nodeValue = next.nodeValue;
    return;
  }
  if (old.isEqualNode(next) || old === document.activeElement && old.matches('input, select, textarea')) return;
  if (old.id === 'out' && old.getAttribute('data-machine') === next.getAttribute('data-machine')) return;
  if (old.matches(':popover-open #start-label')) return; // it describes the dialog's choices, which stay as they are
  if (old.matches(':popover-open')) { // what the reader fills in stays, and whether it can be done is kept new
    for (const part of old.querySelectorAll('.fresh')) {
      const fresh = next.querySelector(`#${part.id}`);
      if (fresh) morph(part, fresh);
    }
    return;
  }
  attributes(old, next);
  const named = new Map([...old.children].filter((e) => e.id).map((e) => [e.id, e]));
  /** @type {ChildNode | null} */
  let at = old.firstChild;
  for (const child of [...next.childNodes]) {
    const id = child instanceof Element && child.id;
    const twin = id ? named.get(id) : at && !(at instanceof Element && at.id) && at.nodeName === child.nodeName ? at : null;
    if (!twin) {
      old.insertBefore(child, at);
      continue;
    }
    if (twin === at) at = at.nextSibling; else old.insertBefore(twin, at);
    morph(twin, child);
  }
  while (at) {
    const gone = at;
    at = at.nextSibling;
    if (!(gone instanceof HTMLElement && 'keep' in gone.dataset)) gone.remove();
  }
}

/** What an element is known by in the next page. @param {Element} e */
const label = (e) => ['href', 'id', 'name', 'value', 'popovertarget'].map((name) => e.getAttribute(name) ?? '').join('\n').trim() || e.textContent;

/**
 * Tells whether what the pointer is on would move from under it. The new page is laid out unseen to find out.
 * @param {Element} main @param {Element} next
 */
function moves(main, next) {
  const under = [...main.querySelectorAll('a:hover, button:hover, summary:hover, label:hover, input:hover')].pop();
  if (!under || under.closest(':popover-open')) return false; // a dialog stays where it is, whatever is behind it
  const trial = /** @type {HTMLElement} */ (next.cloneNode(true));
  trial.className = 'trial';
  main.after(trial);
  const twin = [...trial.querySelectorAll(under.tagName)].find((e) => label(e) === label(under));
  const from = (/** @type {Element} */ e, /** @type {Element} */ top) => e.getBoundingClientRect().top - top.getBoundingClientRect().top;
  const moved = !twin || Math.abs(from(twin, trial) - from(under, main)) > 2;
  trial.remove();
  return moved;
}

let pointed = 0; // when the pointer moved last
addEventListener('pointermove', () => { pointed = Date.now(); }, { passive: true });

const patience = 20_000; // how long a pointer that rests holds back what would move
let tag = document.documentElement.dataset.tag ?? '';
let shown = Number(document.documentElement.dataset.index);
let wanted = 0;
/** @type {ReturnType<typeof setTimeout> | undefined} */
let timer;
let busy = false;
let more = false; // once that is done, again
let asked = false; // the reader did something, and waits for its effect

/** Asks for the page as it is at an index of the replicated state, soon. @param {number} index */
export function want(index) {
  wanted = Math.max(wanted, index);
  if (wanted > shown && !timer && !busy) timer = setTimeout(refresh, 300, false);
}

/** Fetches the view, and puts it in place. @param {boolean} [now] whatever the pointer is on */
export async function refresh(now = false) {
  asked ||= now;
  clearTimeout(timer);
  timer = undefined;
  if (busy) {
    more = true; // what is on its way may be of before
    return;
  }
  more = false;
  busy = true;
  let again = 1000;
  try {
    const answer = await fetch(location.href, { headers: { 'X-View': '1', 'If-None-Match': tag } });
    if (answer.status === 401) location.reload();
    if (answer.status === 304 || answer.headers.has('X-Index')) {
      const index = Number(answer.headers.get('X-Index'));
      if (answer.status !== 304 && !put(await answer.text(), answer)) return;
      shown = Math.max(shown, index);
    }
  } catch {
    again = 3000; // the stream tells when a node is there again
  } finally {
    busy = false;
    if (more || wanted > shown) timer = setTimeout(refresh, more ? 0 : again, false);
  }
}

/** @param {string} html @param {Response} answer */
function put(html, answer) {
  const view = /** @type {HTMLElement} */ (document.getElementById('view'));
  const main = /** @type {HTMLElement} */ (document.getElementById('main'));
  const next = new DOMParser().parseFromString(`<div id="view">${html}</div>`, 'text/html').getElementById('view');
  const fresh = next?.querySelector('main');
  if (!next || !fresh || !asked && Date.now() - pointed < patience && moves(main, fresh)) return false;
  asked = false;
  morph(view, next);
  tag = answer.headers.get('Etag') ?? '';
  document.title = decodeURIComponent(answer.headers.get('X-Title') ?? '') || document.title;
  dispatchEvent(new Event('refreshed'));
  return true;
}
