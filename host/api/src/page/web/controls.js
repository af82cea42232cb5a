// The widgets that send something to the flow: buttons, switches and number fields.
// They show what the machine reports, never what was sent.

import { fill, h, RAW, rich } from "./dom.js";
import { valueText, withUnit } from "./format.js";
import { figure, isOn, titleOf } from "./indicators.js";
import { sendPress } from "./press.js";
import { ask } from "./question.js";

/** After a press has expired, its effect still needs a moment to be read back. */
const READ_BACK_MS = 3000;
const SUCCESS_MS = 4000;
const UNKNOWN = "No answer. It is unknown whether this has counted: check the machine.";

const nameOfControl = (widget, item) => [item.key, titleOf(widget)].filter(Boolean).join(" ");

/** What all controls share: the confirmation, the press, and the line that says what has become of it. */
function control(widget, item, source, signal, isUsable) {
  const element = h("p.outcome", { role: "status" });
  let isBusy = false;
  let awaited = null;
  let clearAt = Infinity;

  function say(style, text) {
    element.className = `outcome ${style}`;
    fill(element, rich(text));
    clearAt = style === "good" ? performance.now() + SUCCESS_MS : Infinity;
  }

  const isEnabled = () => !isBusy && source.mayOperate && isUsable(source.readingOf(item.series, widget).state);

  /** `isReported` tells whether a value of the machine is the one sent. Returns whether the press was stored. */
  async function press({ value, question, details, answer, isReported }) {
    if (!isEnabled()) return false;
    if (widget.confirm && !(await ask(question, details, [[answer, true]], signal))) return false;

    // The dialog may have been open for a long time.
    if (!isEnabled()) {
      say("bad", "Not sent: the connection or the value was lost.");
      return false;
    }

    isBusy = true;
    awaited = null;
    say("busy", "Sending…");
    const request = { widget: widget.index, name: item.name, value, confirmed: widget.confirm };
    const { outcome, problem } = await sendPress(source, request);
    isBusy = false;

    if (outcome === "refused") say("bad", `Not done: ${problem.message}`);
    else if (outcome === "unknown") say("bad", UNKNOWN);
    else if (!isReported) say("good", "Sent");
    else {
      awaited = { isReported, until: performance.now() + source.layout.expire_s * 1000 + READ_BACK_MS };
      say("busy", "Sent, waiting for the machine…");
    }
    return outcome === "stored";
  }

  function update(buttons) {
    // Unlike `disabled`, this attribute does not take the focus away.
    const disabled = String(!isEnabled());
    for (const button of buttons) if (button.ariaDisabled !== disabled) button.ariaDisabled = disabled;

    if (performance.now() > clearAt) say("", "");
    if (!awaited) return;
    const { value, state } = source.readingOf(item.series, widget);
    if (state === "good" && awaited.isReported(value)) {
      awaited = null;
      say("good", "Confirmed by the machine");
    } else if (performance.now() > awaited.until) {
      awaited.until = Infinity;
      say("bad", "The machine has not confirmed it.");
    }
  }
  return { element, isEnabled, press, say, update };
}

/** A setting that only the flow has gets its first value from a press. */
const isCurrentOrUnset = (state) => state === "good" || state === "missing";

export function button(widget, item, source, signal) {
  // Most buttons have no reading of their own.
  const outcome = control(widget, item, source, signal, (state) => state !== "bad");
  const name = nameOfControl(widget, item);
  const details = `This sends ${JSON.stringify(widget.sends)}.`;
  const onclick = () => outcome.press({ question: `Press ${name}?`, details, answer: "Press" });
  const push = h("button.push", { type: "button", "aria-label": name, onclick }, titleOf(widget));
  return { element: h("div.control", push, outcome.element), update: () => outcome.update([push]) };
}

export function toggle(widget, item, source, signal) {
  const outcome = control(widget, item, source, signal, isCurrentOrUnset);
  const present = figure(widget, item, source);
  const name = nameOfControl(widget, item);

  function onclick() {
    const value = lever.ariaChecked !== "true";
    const word = value ? "on" : "off";
    const isReported = (reported) => isOn(reported) === value;
    outcome.press({ value, question: `Switch ${name} ${word}?`, answer: `Switch ${word}`, isReported });
  }
  const lever = h("button.lever", { type: "button", role: "switch", "aria-label": name, onclick }, h("i"));

  function update() {
    const checked = String(isOn(present.update().value));
    if (lever.ariaChecked !== checked) lever.ariaChecked = checked;
    outcome.update([lever]);
  }
  return { element: h("div.control", h("div.switch", lever, present.element), outcome.element), update };
}

function rangeText({ min, max }) {
  if (min !== null && max !== null) return `${min} to ${max}`;
  if (min !== null) return `${min} or more`;
  return max === null ? "" : `${max} or less`;
}

export function numberField(widget, item, source, signal) {
  const { min, max, unit } = widget;
  const outcome = control(widget, item, source, signal, isCurrentOrUnset);
  const present = figure(widget, item, source);
  const name = nameOfControl(widget, item);
  const reported = () => source.readingOf(item.series, widget).value;
  const limit = (value) => Math.min(Math.max(value, min ?? -Infinity), max ?? Infinity);

  const attributes = { type: "number", name: item.name, min, max, step: "any", placeholder: rangeText(widget) };
  const input = h("input", { ...attributes, ...RAW, "aria-label": `New value of ${name}` });

  function step(direction) {
    if (!outcome.isEnabled()) return;
    const start = input.value === "" ? Number(reported()) : input.valueAsNumber;
    input.value = limit(Number((start + direction * (widget.step ?? 1)).toPrecision(12)));
  }

  async function onsubmit(event) {
    event.preventDefault();
    if (!outcome.isEnabled()) return;
    const value = input.valueAsNumber;
    const isValid = limit(value) === value;
    input.ariaInvalid = isValid ? null : "true";
    if (!isValid) return outcome.say("bad", `Not sent: enter ${withUnit(rangeText(widget) || "a number", unit)}.`);

    const isStored = await outcome.press({
      value,
      question: `Set ${name} to ${withUnit(value, unit)}?`,
      details: `It is now ${withUnit(valueText(reported(), widget.decimals), unit)}.`,
      answer: "Set",
      // Many machines store numbers with 32 bits.
      isReported: (number) => Math.abs(Number(number) - value) <= Math.abs(value) * 1e-6,
    });
    if (isStored && input.valueAsNumber === value) input.value = "";
  }

  const less = h("button", { type: "button", "aria-label": `Lower ${name}`, onclick: () => step(-1) }, "−");
  const more = h("button", { type: "button", "aria-label": `Raise ${name}`, onclick: () => step(1) }, "+");
  const submit = h("button.first", { type: "submit", "aria-label": `Set ${name}` }, "Set");
  const form = h("form.setting", { novalidate: true, onsubmit }, less, input, more, submit);

  function update() {
    present.update();
    // A value that is stale for a moment must not interrupt typing, so the field stays open.
    if (input.disabled === source.layout.may_operate) input.disabled = !source.layout.may_operate;
    outcome.update([less, more, submit]);
  }
  return { element: h("div.control", present.element, form, outcome.element), update };
}
