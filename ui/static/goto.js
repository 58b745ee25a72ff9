// The Ctrl-K dialog. It shows the results of /ui/goto as the user types.

/**
 * @template {keyof HTMLElementTagNameMap} T
 * @param {T} tag @param {Record<string, string>} attributes
 */
function create(tag, attributes) {
  const e = document.createElement(tag);
  for (const [name, value] of Object.entries(attributes)) e.setAttribute(name, value);
  return e;
}

const hint = 'Job, machine, run, page or action';
const dialog = create('dialog', { class: 'dialog goto', 'aria-label': 'Go to' });
const input = create('input', {
  role: 'combobox', placeholder: hint, 'aria-label': hint, 'aria-controls': 'options', 'aria-expanded': 'true',
  'aria-autocomplete': 'list', autocomplete: 'off', autocapitalize: 'off',
});
const list = create('div', { class: 'hits', id: 'options', role: 'listbox', 'aria-label': 'Matches' });
const status = create('p', { class: 'dim', role: 'status' });
dialog.append(input, list, status);

let selected = 0;
/** @param {number} n */
function select(n) {
  const options = [...list.children];
  selected = (n + options.length) % options.length || 0;
  for (const [i, option] of options.entries()) option.ariaSelected = String(i === selected);
  input.setAttribute('aria-activedescendant', options[selected]?.id ?? '');
  options[selected]?.scrollIntoView({ block: 'nearest' });
}

/** @type {Promise<void> | undefined} */
let pending;
/** Sends one request at a time, until the list matches the input. */
async function search() {
  try {
    for (let text; text !== input.value;) {
      text = input.value;
      const group = new URLSearchParams(location.search).get('group') ?? '';
      const response = await fetch(`/ui/goto?${new URLSearchParams({ q: text, group })}`, {
        headers: { 'X-View': '1' },
      });
      if (!response.ok) throw new Error(response.statusText);
      const options = new DOMParser().parseFromString(await response.text(), 'text/html').querySelectorAll('#hits a');
      for (const [i, a] of options.entries()) Object.assign(a, { id: `option-${i}`, role: 'option', tabIndex: -1 });
      list.replaceChildren(...options);
      status.textContent = `${options.length} found. Choose with the arrow keys and Enter.`;
    }
  } catch {
    list.replaceChildren();
    status.textContent = 'The node does not answer. Reload the page.';
  }
  select(0);
  pending = undefined;
}

input.addEventListener('input', () => { pending ??= search(); });
input.addEventListener('keydown', async (e) => {
  if (e.isComposing) return;
  if (e.key === 'ArrowDown' || e.key === 'ArrowUp') {
    e.preventDefault();
    select(selected + (e.key === 'ArrowUp' ? -1 : 1));
  } else if (e.key === 'Enter') {
    e.preventDefault();
    await pending;
    if (dialog.open) list.querySelectorAll('a')[selected]?.click();
  }
});
dialog.addEventListener('click', ({ target, offsetX: x, offsetY: y }) => {
  const outside = target === dialog && (x < 0 || y < 0 || x > dialog.offsetWidth || y > dialog.offsetHeight);
  if (outside || target instanceof Element && target.closest('a')) dialog.close();
});

/** @param {Event} e */
export function openGoTo(e) {
  e.preventDefault();
  if (dialog.open) return;
  document.body.append(dialog);
  input.value = '';
  dialog.showModal();
  pending ??= search();
}
