// Prompts for the API key and stores it for this tab. Only the key of a panel is kept for longer.

import { byId } from "./dom.js";

const STORAGE_KEY = "kailash.key";
/** Each page has its own entry, so a kept key is sent only by the panel that has kept it. */
const KEPT_KEY = `kailash.key:${location.pathname}`;
const dialog = byId("key");
const input = byId("key-input");
let cached = null;
let pending = null;
/** After "Not now", the other requests of the view do not prompt again. */
let isDeclined = false;

export function key() {
  try {
    return sessionStorage.getItem(STORAGE_KEY) ?? localStorage.getItem(KEPT_KEY) ?? cached;
  } catch {
    return cached;
  }
}

export function setKey(value) {
  cached = value;
  try {
    localStorage.removeItem(KEPT_KEY);
    if (value) sessionStorage.setItem(STORAGE_KEY, value);
    else sessionStorage.removeItem(STORAGE_KEY);
  } catch {
    // Without storage, the key lasts until the page is reloaded.
  }
  dispatchEvent(new Event("key"));
}

/** Keeps the present key on this device, so that a tablet is still signed in after a restart. */
export function keepKey() {
  if (!key()) return;
  try {
    localStorage.setItem(KEPT_KEY, key());
    sessionStorage.removeItem(STORAGE_KEY);
  } catch {
    // Without storage, the key lasts until the page is reloaded.
  }
}

export function forgetKey() {
  setKey(null);
  location.reload();
}

/** Prompts for a key; resolves to true if one is entered. Concurrent calls share the prompt. */
export function promptKey() {
  pending ??= new Promise((resolve) => {
    byId("key-why").textContent = key() ? "The host rejected the key." : "This host requires an API key.";
    dialog.returnValue = "";
    dialog.addEventListener(
      "close",
      () => {
        const entered = dialog.returnValue && input.value.trim();
        input.value = "";
        pending = null;
        isDeclined = !entered;
        if (entered) setKey(entered);
        resolve(Boolean(entered));
      },
      { once: true },
    );
    dialog.showModal();
    input.focus();
  });
  return pending;
}

export const promptKeyUnlessDeclined = () => (isDeclined && !pending ? false : promptKey());

addEventListener("hashchange", () => {
  isDeclined = false;
});
dialog.querySelector("form").addEventListener("submit", (event) => {
  event.preventDefault();
  dialog.close("given");
});
byId("key-not").addEventListener("click", () => dialog.close(""));
