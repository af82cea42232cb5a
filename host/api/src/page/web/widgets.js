// Builds the widgets of a panel's layout. Each has an `element`, and an `update` that shows the present state.

import { alarmList } from "./alarmlist.js";
import { camera } from "./cameras.js";
import { chart } from "./chart.js";
import { button, numberField, toggle } from "./controls.js";
import { h } from "./dom.js";
import { figure, gauge, lamp, nameOfItem, titleOf, valueTable } from "./indicators.js";
import { strips } from "./strips.js";
import { keyedList } from "./view.js";

/** The kinds that repeat for each item. */
const CELLS = { value: figure, gauge, lamp, button, switch: toggle, number: numberField };
/** The kinds that show all their items together. */
const WHOLES = { chart, timeline: strips, table: valueTable, alarms, camera };

/** Returns a function that shows a layout in `into`, and returns its widgets. */
export function widgetList(into, source) {
  function create(widget, signal) {
    const part = (WHOLES[widget.kind] ?? cells)(widget, source, signal);
    part.element.dataset.kind = widget.kind;
    if (widget.more > 0) part.element.append(h("p.quiet", `${widget.more} further values are not shown.`));
    return part;
  }

  // A new key adds a cell, and leaves the cell alone in which the operator is typing.
  const show = keyedList(into, create, (widget) => (WHOLES[widget.kind] ? widget : { ...widget, items: null }));
  return (layout) => {
    const parts = show(layout.widgets.map((widget, index) => ({ ...widget, index })));
    for (const [index, part] of parts.entries()) part.showItems?.(layout.widgets[index].items);
    return parts;
  };
}

function cells(widget, source, signal) {
  const list = h("div.cells");
  const empty = h("p.quiet", "No values yet");
  const element = h("section.sheet.group", h("h2", titleOf(widget)), list, empty);
  let parts = [];

  const show = keyedList(list, (item, removed) => {
    const part = CELLS[widget.kind](widget, item, source, removed);
    const isNamed = item.key !== null || widget.columns.length > 1;
    const cell = h("div.cell", { "data-name": item.name }, isNamed && h("h3", nameOfItem(widget, item)), part.element);
    return { element: cell, update: part.update };
  });
  signal.addEventListener("abort", () => show([]));

  function showItems(items) {
    parts = show(items);
    empty.hidden = items.length > 0;
    element.style.setProperty("--count", Math.max(items.length, 1));
  }

  function update() {
    for (const part of parts) part.update();
  }
  return { element, showItems, update };
}

function alarms(widget, source, signal) {
  const list = alarmList(`${source.path}/alarms`, signal);
  const update = () => list.show({ alarms: source.alarms ?? [], mayOperate: source.mayOperate, isLive: source.isLive });
  return { element: h("section.sheet", h("h2", widget.label ?? "Alarms"), list.elements), update };
}
