// A live graph. The host lays it out; its nodes are buttons, and the selected one has a panel with its details.

import { api } from "./api.js";
import { fill, h, rememberInLink, svg, throttle } from "./dom.js";
import { plural } from "./format.js";
import { attempt } from "./problem.js";
import { tree } from "./tree.js";

const MARGIN = 14;
/** Below this scale the text is too small, and the graph scrolls instead. */
const MIN_SCALE = 0.75;

function place(element, [left, top, width, height]) {
  for (const [name, pixels] of Object.entries({ left, top, width, height })) {
    element.style.setProperty(name, `${pixels}px`);
  }
  return element;
}

function drawLine({ path, ends: [[x0, y0], [x1, y1]], labels: [output, input], back }) {
  return svg(
    "g",
    { class: back ? "back" : "" },
    svg("path", { d: path }),
    svg("path", { class: "arrow", d: `M${x1} ${y1}l-9-4.5v9z` }),
    output && svg("text", { x: x0 + 6, y: y0 - 5 }, output.slice(0, 20)),
    input && svg("text", { x: x1 - 12, y: y1 - 5, "text-anchor": "end" }, input.slice(0, 20)),
  );
}

/** The ids of the sub-flows and instances around a node: `a:b:c` is in `a` and in `a:b`. */
function groupsAround(id) {
  return [...(id ?? "").matchAll(/:/g)].map(({ index }) => id.slice(0, index));
}

/** The ids of all nodes of a layout, also of those in folded sub-flows. */
export const idsOf = (layout) => layout.nodes.flatMap(({ id, inside }) => inside ?? [id]);

/** A folded sub-flow shows the most urgent state of its nodes. */
function stateOfGroup(inside, states) {
  const known = inside.map((id) => states.get(id)).filter(Boolean);
  const failing = known.filter(({ style }) => style === "bad").length;
  const style = ["bad", "wait", "busy", "good"].find((style) => known.some((state) => state.style === style));
  const text = failing > 0 ? `${failing} of ${inside.length} failing` : plural(inside.length, "node");
  return { style, text, isEmitting: known.some(({ isEmitting }) => isEmitting) };
}

/** A heading and a tree, or nothing for an empty value. */
export function valueSection(heading, value) {
  return Object.keys(value ?? {}).length > 0 && h("div", h("h3", heading), tree(value, 3));
}

/** Creates a graph. `details(id, signal, node)` returns more for the panel; its signal ends with the selection. */
export function graphView(firstSelected, signal, details = () => null) {
  const board = h("div.board");
  const panel = h("div.panel#node", { hidden: true, "aria-live": "polite" });
  const closers = h("p.actions#open-subflows", { hidden: true });
  const element = h("section.sheet.graph", { "aria-label": "Graph" }, closers, h("div.picture", board), panel);
  let open = groupsAround(firstSelected);
  let layoutPath = null;
  let nodes = new Map();
  let lines = [];
  let states = new Map();
  let selected = firstSelected;
  let selection = new AbortController();
  let width = 1;
  const fit = () => {
    const scale = board.parentElement.clientWidth / width;
    board.style.setProperty("zoom", Math.max(MIN_SCALE, Math.min(1, scale)));
  };
  // A change inside the callback would count as a resize that was not delivered.
  const resizes = new ResizeObserver(() => requestAnimationFrame(fit));
  resizes.observe(element);
  signal.addEventListener("abort", () => {
    resizes.disconnect();
    selection.abort();
  });

  function showPanel() {
    selection.abort();
    selection = new AbortController();
    for (const [id, { button, inside }] of nodes) button.ariaPressed = inside ? null : String(id === selected);
    const node = nodes.get(selected);
    panel.hidden = !node;
    if (!node || signal.aborted) return;
    const heading = h("h2", h("code", node.id), " ", h("span.quiet", node.type));
    fill(panel, heading, details(node.id, selection.signal, node), valueSection("Settings", node.settings));
  }

  function select(id) {
    selected = id;
    rememberInLink({ node: id });
    showPanel();
  }

  function showStates(current = states) {
    states = current;
    const emitting = new Set();
    for (const [id, { button, note, inside }] of nodes) {
      const { style = "", text = "", isEmitting } = (inside ? stateOfGroup(inside, states) : states.get(id)) ?? {};
      if (isEmitting) emitting.add(id);
      button.className = `node ${style}`;
      if (note.textContent !== text) note.textContent = text;
    }
    for (const { from, drawn } of lines) drawn.classList.toggle("flowing", emitting.has(from));
  }

  function load(path = layoutPath) {
    layoutPath = path;
    const query = open.length > 0 ? `${path.includes("?") ? "&" : "?"}${new URLSearchParams({ open })}` : "";
    return attempt(board, signal, async () => draw(await api(path + query, { signal })));
  }

  function showOpen(ids) {
    open = ids;
    return load();
  }

  function drawClosers() {
    const isWithin = (id, group) => id === group || id.startsWith(`${group}:`);
    const shown = open.filter((group) => [...nodes.keys()].some((id) => id.startsWith(`${group}:`)));
    const close = (group) => () => showOpen(open.filter((id) => !isWithin(id, group)));
    closers.hidden = !layoutPath || shown.length === 0;
    fill(
      closers,
      shown.map((group) => h("button", { type: "button", onclick: close(group) }, `Close ${group}`)),
    );
  }

  function draw(layout) {
    const left = layout.frame[0] - MARGIN;
    const top = layout.frame[1] - MARGIN;
    const height = layout.frame[3] + 2 * MARGIN;
    width = layout.frame[2] + 2 * MARGIN;
    lines = layout.lines.map((line) => ({ from: line.from, drawn: drawLine(line) }));
    // The tab order follows the data, from left to right.
    const ordered = layout.nodes.toSorted((a, b) => a.frame[0] - b.frame[0] || a.frame[1] - b.frame[1]);
    nodes = new Map(
      ordered.map((node) => {
        const note = h("span.note");
        const onclick = () =>
          node.inside ? showOpen([...open, node.id]) : select(selected === node.id ? null : node.id);
        const about = { type: "button", title: node.id, "data-node": node.id, onclick };
        if (node.inside) about["aria-expanded"] = "false";
        const button = h("button.node", about, h("strong", node.id), h("span.quiet", node.type), note);
        const [x, y, ...size] = node.frame;
        return [node.id, { ...node, note, button: place(button, [x - left, y - top, ...size]) }];
      }),
    );
    const drawing = svg(
      "svg",
      { viewBox: `${left} ${top} ${width} ${height}`, "aria-hidden": "true" },
      lines.map(({ drawn }) => drawn),
    );
    fill(
      place(board, [0, 0, width, height]),
      drawing,
      [...nodes.values()].map(({ button }) => button),
    );
    fit();
    drawClosers();
    showStates();
    showPanel();
    revealSelected();
  }

  /** Scrolls a wide graph sideways. `scrollIntoView` would also move the page. */
  function revealSelected() {
    const picture = board.parentElement;
    const button = nodes.get(selected)?.button.getBoundingClientRect();
    if (button) picture.scrollLeft += Math.max(0, button.right + MARGIN - picture.getBoundingClientRect().right);
  }

  return {
    element,
    draw,
    showStates,
    showPanel,
    /** Selects a node, unless the user or the link has chosen one. */
    suggest(id) {
      if (selected || !id) return;
      selected = id;
      open = [...new Set([...open, ...groupsAround(id)])];
      if (layoutPath && !nodes.has(id)) load();
      showPanel();
      revealSelected();
    },
    load,
    throttled: (act) => throttle(act, 120, signal),
  };
}
