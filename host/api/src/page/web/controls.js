// The widgets that send something to the flow: buttons, switches and number fields.
// They show what the machine reports, never what was sent.

import { fill, h, RAW, rich } from "./dom.js";
import { numberOf, valueText, withUnit } from "./format.js";
import { figure, titleOf } from "./indicators.js";
import { readNumber, sendPress } from "./press.js";
import { ask } from "./question.js";

/** After a press has expired, its effect still needs a moment to be read back. */
const READ_BACK_MS = 3000;
const SUCCESS_MS = 4000;
const UNKNOWN = "No answer. It is unknown whether this has counted: check the machine.";
const DIRECTIONS = [
  ["Switch on", true],
  ["Switch off", false],
];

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

  /** `isReported` tells whether a reading has the value that was sent. Returns whether the press was stored. */
  async function press({ value, question, details, answer, isReported }) {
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

  /** Resolves to the number that the host reads in `text`. Otherwise it says why there is none, and resolves to null. */
  async function read(text) {
    isBusy = true;
    try {
      const number = await readNumber(source, { widget: widget.index, name: item.name, text });
      if (!awaited) say("", "");
      return number;
    } catch (problem) {
      awaited = null;
      say("bad", `Not sent: ${problem.status ? problem.message : "the host does not answer"}.`);
      return null;
    } finally {
      isBusy = false;
    }
  }

  function update(buttons) {
    // Unlike `disabled`, this attribute does not take the focus away.
    const disabled = String(!isEnabled());
    for (const button of buttons) if (button.ariaDisabled !== disabled) button.ariaDisabled = disabled;

    if (performance.now() > clearAt) say("", "");
    if (!awaited) return;
    const reading = source.readingOf(item.series, widget);
    if (reading.state === "good" && awaited.isReported(reading)) {
      awaited = null;
      say("good", "Confirmed by the machine");
    } else if (performance.now() > awaited.until) {
      awaited.until = Infinity;
      say("bad", "The machine has not confirmed it.");
    }
  }
  return { element, isEnabled, press, read, say, update };
}

/** A setting that only the flow has gets its first value from a press. */
const isCurrentOrUnset = (state) => state === "good" || state === "missing";

export function button(widget, item, source, signal) {
  // Most buttons have no reading of their own.
  const outcome = control(widget, item, source, signal, (state) => state !== "bad");
  const name = nameOfControl(widget, item);
  const details = `This sends ${JSON.stringify(widget.sends)}.`;
  const onclick = () => outcome.isEnabled() && outcome.press({ question: `Press ${name}?`, details, answer: "Press" });
  const push = h("button.push", { type: "button", "aria-label": name, onclick }, titleOf(widget));
  return { element: h("div.control", push, outcome.element), update: () => outcome.update([push]) };
}

export function toggle(widget, item, source, signal) {
  const outcome = control(widget, item, source, signal, isCurrentOrUnset);
  const present = figure(widget, item, source);
  const name = nameOfControl(widget, item);

  /** A word such as `STOPPED` has no opposite, so the operator chooses. Resolves to null after Cancel. */
  function choose() {
    const { value, truth } = source.readingOf(item.series, widget);
    if (value === null || truth !== null) return !truth;
    return ask(`Switch ${name} on or off?`, `It is now ${value}.`, DIRECTIONS, signal);
  }

  async function onclick() {
    if (!outcome.isEnabled()) return;
    const value = await choose();
    if (value === null) return;

    const word = value ? "on" : "off";
    const isReported = ({ truth }) => truth === value;
    outcome.press({ value, question: `Switch ${name} ${word}?`, answer: `Switch ${word}`, isReported });
  }
  const lever = h("button.lever", { type: "button", role: "switch", "aria-label": name, onclick }, h("i"));

  function update() {
    const checked = String(present.update().truth === true);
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

const isWhole = (number) => typeof number === "bigint" || Number.isInteger(number);

/** Whole numbers keep all their digits, and a fraction loses the noise of the addition. */
function sumOf(a, b) {
  if (isWhole(a) && isWhole(b)) return BigInt(a) + BigInt(b);
  return Number((Number(a) + Number(b)).toPrecision(12));
}

/** Many machines store a fraction with 32 bits, or scale it. */
function isSameNumber(reported, sent) {
  if (numberOf(reported) === null) return false;
  if (isWhole(reported) && isWhole(sent)) return BigInt(reported) === BigInt(sent);
  return Math.abs(Number(reported) - Number(sent)) <= Math.abs(Number(sent)) * 1e-6;
}

export function numberField(widget, item, source, signal) {
  const { min, max, unit } = widget;
  const outcome = control(widget, item, source, signal, isCurrentOrUnset);
  const present = figure(widget, item, source);
  const name = nameOfControl(widget, item);
  const reported = () => source.readingOf(item.series, widget).value;
  /** The number that a step has put into the field. The host would refuse the text of some, such as 1.125. */
  let stepped = null;

  // A field of the type `number` would let the browser read the text. The number pad of a phone may lack the minus.
  const attributes = { name: item.name, inputmode: min >= 0 && "decimal", placeholder: rangeText(widget) };
  const input = h("input", { ...attributes, ...RAW, "aria-label": `New value of ${name}` });
  input.addEventListener("input", () => {
    stepped = null;
  });
  const isStepped = () => stepped !== null && input.value === String(stepped);

  async function readField() {
    const number = isStepped() ? stepped : await outcome.read(input.value);
    input.ariaInvalid = number === null ? "true" : null;
    return number;
  }

  async function step(direction) {
    if (!outcome.isEnabled()) return;
    const text = input.value;
    let start = numberOf(reported()) === null ? 0 : reported();
    if (text !== "") start = await readField();
    if (start === null || input.value !== text) return;

    stepped = sumOf(start, direction * (widget.step ?? 1));
    if (stepped < (min ?? -Infinity)) stepped = min;
    if (stepped > (max ?? Infinity)) stepped = max;
    input.value = stepped;
  }

  async function onsubmit(event) {
    event.preventDefault();
    if (!outcome.isEnabled()) return;
    const text = input.value;
    if (text === "") return outcome.say("bad", `Not sent: enter ${withUnit(rangeText(widget) || "a number", unit)}.`);

    // Text reaches the host with all its digits, also from a browser that rounds large numbers.
    const value = isStepped() && !isWhole(stepped) ? stepped : text;
    const number = await readField();
    if (number === null) return;

    const isStored = await outcome.press({
      value,
      question: `Set ${name} to ${withUnit(isWhole(number) ? valueText(number) : number, unit)}?`,
      details: `It is now ${withUnit(valueText(reported(), widget.decimals), unit)}.`,
      answer: "Set",
      isReported: (reading) => isSameNumber(reading.value, number),
    });
    if (isStored && input.value === text) input.value = "";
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
