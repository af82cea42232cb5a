// The list of the plant's alarms, with acknowledging and shelving. Panels and the engineer's page share it.

import { post, send } from "./api.js";
import { h } from "./dom.js";
import { ago, mark, moment, styleOfSeverity } from "./format.js";
import { ask } from "./question.js";
import { actions, redraw } from "./view.js";

/** In a flood of alarms, the most urgent ones come first. */
const SHOWN = 100;
const SHELVING_S = [
  ["15 min", 900],
  ["1 h", 3600],
  ["8 h", 28_800],
  ["1 day", 86_400],
];

export const needsAttention = ({ acknowledged, shelved }) => !acknowledged && !shelved;

const byWhom = (by) => by && ` by ${by}`;

function factsOf({ since, count, cleared, acknowledged, shelved, is_watched }) {
  const facts = [["raised ", ago(since), count > 1 && `, ${count} times`]];
  if (cleared) facts.push(["cleared ", ago(cleared)]);
  else facts.push(is_watched ? "still active" : "state unknown: its node is not running");
  if (acknowledged) facts.push(["acknowledged", byWhom(acknowledged.by)]);
  if (shelved) facts.push([`shelved until ${moment(shelved.until).slice(0, 16)}`, byWhom(shelved.by)]);
  return facts.map((fact, at) => [at > 0 && " · ", fact]);
}

/** `path` is the route of the alarms. `show` takes the `alarms`, `mayOperate`, and whether the list `isLive`. */
export function alarmList(path, signal) {
  const { refusal, button } = actions(signal);
  const list = h("div");
  const shelve = (id, seconds) => send(`${path}/${id}/shelve`, JSON.stringify({ seconds }));

  async function askAndShelve({ id, text }) {
    const seconds = await ask("Shelve this alarm for how long?", text, SHELVING_S, signal);
    return seconds !== null && shelve(id, seconds);
  }

  function row(alarm, mayOperate) {
    const { id, text, severity, acknowledged, shelved } = alarm;
    const buttons = [];
    if (!acknowledged) buttons.push(button("Acknowledge", text, () => post(`${path}/${id}/acknowledge`)));
    if (shelved) buttons.push(button("Unshelve", text, () => shelve(id, 0)));
    else buttons.push(button("Shelve", text, () => askAndShelve(alarm)));

    for (const element of buttons) {
      element.disabled = !mayOperate;
      // Two alarms can have the same text, and the focus must not jump to the other one.
      element.dataset.focus = `${element.textContent} ${id}`;
    }

    const style = shelved ? "none" : styleOfSeverity(alarm);
    return h(
      "li",
      { class: `${style} ${needsAttention(alarm) ? "unanswered" : ""}`, "data-alarm": id },
      mark(style, severity),
      h("div", h("strong", text), h("p.quiet", factsOf(alarm))),
      h("div.actions", buttons),
    );
  }

  const show = redraw(list, ({ alarms, mayOperate, isLive }) => {
    const warning = !isLive && h("p.flag", "Not live: the alarms may have changed");
    if (alarms.length === 0) return warning || h("p.quiet", "No alarms");

    const rows = alarms.slice(0, SHOWN).map((alarm) => row(alarm, mayOperate));
    return [warning, h("ul.alarms", rows), alarms.length > SHOWN && h("p.quiet", `and ${alarms.length - SHOWN} more`)];
  });
  return { elements: [refusal, list], show };
}
