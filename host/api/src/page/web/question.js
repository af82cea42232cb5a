// Asks a question in a dialog. The browser's own dialog would stop the live values behind it.

import { h } from "./dom.js";

/** `choices` are pairs of a text and a value. Resolves to the chosen value, or to null after Cancel or an abort. */
export function ask(question, details, choices, signal) {
  return new Promise((resolve) => {
    const over = new AbortController();
    function close(value) {
      over.abort();
      dialog.close();
      dialog.remove();
      resolve(value);
    }

    const style = choices.length === 1 ? "button.first" : "button";
    const buttons = choices.map(([text, value]) => h(style, { type: "button", onclick: () => close(value) }, text));
    // Cancel has the focus, so that Enter pressed twice confirms nothing.
    const cancel = h("button", { type: "button", autofocus: true, onclick: () => close(null) }, "Cancel");
    const dialog = h(
      "dialog.question",
      { "aria-label": question, onclose: () => close(null) },
      h("form", h("h2", question), details && h("p", details), h("p.actions", buttons, cancel)),
    );

    signal.addEventListener("abort", () => close(null), { signal: over.signal });
    document.body.append(dialog);
    dialog.showModal();
  });
}
