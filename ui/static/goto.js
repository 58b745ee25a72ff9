// Ctrl-K: a dialog that shows the list of the page /ui/goto while somebody types.

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag @param {Record<string, string>} attributes
 */
function make(tag, attributes) {
  const e = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) e.setAttribute(name, value);
  return e;
}

const what = 'Job, machine, run, page or action';
const dialog = make('dialog', { class: 'ask goto', 'aria-label': 'Go to' });
const input = make('input', { role: 'combobox', placeholder: what, 'aria-label': what, 'aria-controls': 'options', 'aria-expanded': 'true', 'aria-autocomplete': 'list', autocomplete: 'off', autocapitalize: 'off' });
const list = make('div', { class: 'hits', id: 'options', role: 'listbox', 'aria-label': 'Matches' });
const status = make('p', { class: 'dim', role: 'status' });
dialog.append(input, list, status);

let at = 0;
/** @param {number} n */
function choose(n) {
  const options = [...list.children];
  at = (n + options.length) % options.length || 0;
  for (const [i, option] of options.entries()) option.ariaSelected = String(i === at);
  input.setAttribute('aria-activedescendant', options[at]?.id ?? '');
  options[at]?.scrollIntoView({ block: 'nearest' });
}

/** @type {Promise<void> | undefined} */
let asking;
/** Asks the node, one request at a time, until the list is that of the text in the field. */
async function ask() {
  try {
    for (let text; text !== input.value;) {
      text = input.value;
      const group = new URLSearchParams(location.search).get('group') ?? '';
      const answer = await fetch(`/ui/goto?${new URLSearchParams({ q: text, group })}`, { headers: { 'X-View': '1' } });
      if (!answer.ok) throw new Error(answer.statusText);
      const options = new DOMParser().parseFromString(await answer.text(), 'text/html').querySelectorAll('#hits a');
      for (const [i, a] of options.entries()) Object.assign(a, { id: `option-${i}`, role: 'option', tabIndex: -1 });
      list.replaceChildren(...options);
      status.textContent = `${options.length} found. Choose with the arrow keys and Enter.`;
    }
  } catch {
    list.replaceChildren();
    status.textContent = 'The node does not answer. Reload the page.';
  }
  choose(0);
  asking = undefined;
}

input.addEventListener('input', () => { asking ??= ask(); });
input.addEventListener('keydown', async (e) => {
  if (e.isComposing) return;
  if (e.key === 'ArrowDown' || e.key === 'ArrowUp') {
    e.preventDefault();
    choose(at + (e.key === 'ArrowUp' ? -1 : 1));
  } else if (e.key === 'Enter') {
    e.preventDefault();
    await asking;
    if (dialog.open) list.querySelectorAll('a')[at]?.click();
  }
});
dialog.addEventListener('click', ({ target, offsetX: x, offsetY: y }) => {
  const outside = target === dialog && (x < 0 || y < 0 || x > dialog.offsetWidth || y > dialog.offsetHeight);
  if (outside || target instanceof Element && target.closest('a')) dialog.close();
});

/** Opens the dialog. @param {Event} e */
export function goTo(e) {
  e.preventDefault();
  if (dialog.open) return;
  document.body.append(dialog);
  input.value = '';
  dialog.showModal();
  asking ??= ask();
}
