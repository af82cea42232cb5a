// Form fields built from input schemas. They return JSON as typed.

import { fill, h, RAW, rich } from "./dom.js";
import { hintOf } from "./problem.js";

const KINDS = {
  boolean: "true or false",
  integer: "integer",
  number: "number",
  string: "text",
  array: "list, as JSON",
  object: "map, as JSON",
};
let count = 0;

/** Creates a field. `read()` returns JSON text or "", or throws; `fault(message, hint)` shows an error. */
export function field(name, schema, required) {
  count += 1;
  const id = `field-${count}`;
  const { type } = schema;
  const preset = schema.default === undefined ? "" : `default: ${JSON.stringify(schema.default).slice(0, 80)}`;
  const about = { id, "aria-required": String(required), "aria-describedby": `${id}-doc ${id}-fault` };
  const typed = { ...about, ...RAW, placeholder: preset };
  const choices = type === "boolean" ? [true, false] : schema.enum;
  // The number pad of a phone may lack the minus and the point of JSON.
  const hasOnlyDigits = type === "integer" && schema.minimum >= 0;
  const control = choices
    ? h(
        "select",
        about,
        h("option", { value: "" }, preset || "not set"),
        choices.map((choice) =>
          h(
            "option",
            { value: JSON.stringify(choice) },
            String(typeof choice === "object" ? JSON.stringify(choice) : choice),
          ),
        ),
      )
    : type === "integer" || type === "number"
      ? h("input", { ...typed, inputmode: hasOnlyDigits && "numeric" })
      : h("textarea", { ...typed, rows: 1 });
  const fault = h("div.fault", { id: `${id}-fault`, "aria-live": "polite" });
  const element = h(
    "div.field",
    h(
      "div",
      h("label", { for: id }, name),
      h("span.kind", schema.enum ? "one of these" : (KINDS[type] ?? "any value, as JSON"), required && ", required"),
    ),
    control,
    h("p.quiet", { id: `${id}-doc` }, rich(schema.description ?? "")),
    fault,
  );
  return {
    element,
    focus: () => control.focus(),
    fault: faultSetter(control, fault),
    read: () => (type === "string" && !choices ? control.value && JSON.stringify(control.value) : json(control.value)),
  };
}

/** A name and value pair for an input outside the schema. */
export function named() {
  const name = h("input", { name: "name", "aria-label": "Name of the input", placeholder: "name", ...RAW });
  const value = h("textarea", {
    name: "value",
    "aria-label": "Value of the input, as JSON",
    placeholder: "value, as JSON",
    rows: 1,
    ...RAW,
  });
  const fault = h("div.fault", { "aria-live": "polite" });
  const element = h("div.field.wide", h("div.pair", name, value), fault);
  return {
    element,
    name: () => name.value.trim(),
    focus: () => name.focus(),
    fault: faultSetter(value, fault),
    read: () => json(value.value),
  };
}

function faultSetter(control, target) {
  return (message, hint) => {
    control.ariaInvalid = message ? "true" : null;
    fill(target, message && rich(message), hintOf(hint));
  };
}

/** Validates JSON text without reformatting it, so numbers stay exact. */
export function json(text) {
  const typed = text.trim();
  try {
    if (typed !== "") JSON.parse(typed);
  } catch {
    throw new Error(/^[[{"]/.test(typed) ? "invalid or incomplete JSON" : "invalid JSON: put strings in quotes");
  }
  return typed;
}
