// DOM helpers. Strings are never parsed as markup.

export const byId = (id) => document.getElementById(id);

/** Creates `name.class#id`. An optional first object holds attributes and `on...` listeners.
 * Children are elements, strings, arrays of them, or null. */
export function h(name, ...children) {
  const [tag, ...marks] = name.split(/(?=[.#])/);
  const element = document.createElement(tag);
  const props = children[0]?.constructor === Object ? children.shift() : {};
  for (const mark of marks) {
    if (mark[0] === "#") element.id = mark.slice(1);
    else element.classList.add(mark.slice(1));
  }
  for (const [key, value] of Object.entries(props)) {
    if ((value ?? false) === false) continue;
    if (typeof value === "function") element.addEventListener(key.slice(2), value);
    else if (key === "value") element.value = value;
    else element.setAttribute(key, value === true ? "" : value);
  }
  return add(element, children);
}

export function svg(name, attributes, ...children) {
  const element = document.createElementNS("http://www.w3.org/2000/svg", name);
  for (const [key, value] of Object.entries(attributes)) element.setAttribute(key, value);
  return add(element, children);
}

/** Shows the parts of a message that stand in backticks as code. */
export function rich(text) {
  return String(text)
    .split(/`([^`]*)`/)
    .map((part, at) => (at % 2 === 1 ? h("code", part) : part));
}

export function add(element, ...children) {
  const present = children.flat(9).filter((child) => (child ?? false) !== false);
  element.append(...present.map((child) => (child instanceof Node ? child : String(child))));
  return element;
}

/** Replaces the children of `element`. */
export function fill(element, ...children) {
  element.replaceChildren();
  return add(element, children);
}

/** Leaves an unchanged text alone, so that it stays selected and is not read out again. */
export function setText(element, text) {
  if (element.textContent !== text) element.textContent = text;
}

/** Disables autocomplete and spell checking. */
export const RAW = { autocomplete: "off", spellcheck: "false" };

export const fact = (name, value) => h("div", h("dt", name), h("dd", {}, value));

/** The page heading, focused after navigation. */
export const title = (...text) => h("h1", { tabindex: "-1" }, text);

/** Builds a `#/` link from `parts` and `query`. */
export function link(parts, query = {}) {
  const text = String(new URLSearchParams(Object.entries(query).filter(([, value]) => value)));
  return `#/${parts.map(encodeURIComponent).join("/")}${text && `?${text}`}`;
}

/** Changes the query of the current link without showing the view again, so that the link can be shared. */
export function rememberInLink(changes) {
  const [path, text] = location.hash.split("?");
  const query = new URLSearchParams(text);
  for (const [name, value] of Object.entries(changes)) {
    if (value) query.set(name, value);
    else query.delete(name);
  }
  history.replaceState(null, "", query.size > 0 ? `${path}?${query}` : path);
}

/** Announces `text` to screen readers. */
export function announce(text) {
  byId("said").textContent = text;
}

/** Coalesces calls of `act` to one per `pause` ms, until `signal` aborts. */
export function throttle(act, pause, signal) {
  let timer = 0;
  let last = 0;
  return () => {
    if (timer || signal?.aborted) return;
    timer = setTimeout(
      () => {
        timer = 0;
        last = performance.now();
        if (!signal?.aborted) act();
      },
      Math.max(pause / 4, last + pause - performance.now()),
    );
  };
}
