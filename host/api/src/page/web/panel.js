// The page of a panel: its header, the warning when it is not live, and its widgets.

import { needsAttention } from "./alarmlist.js";
import { byId, h, rich, setText } from "./dom.js";
import { mark, moment, now, plural, styleOfSeverity } from "./format.js";
import { forgetKey, keepKey, key, promptKey } from "./key.js";
import { PanelSource } from "./readings.js";
import { redraw } from "./view.js";
import { widgetList } from "./widgets.js";

/** Values grow stale and the connection falls silent without any event. */
const TICK_MS = 250;
/** A warning that flashes at each start would teach people to ignore it. */
const START_MS = 1500;

const name = decodeURIComponent(location.pathname.split("/")[2]);
const source = new PanelSource(name);
const showWidgets = widgetList(byId("main"), source);
let widgets = [];

const showStanding = redraw(byId("standing"), ({ isLive, isViewer, count, style }) => [
  count > 0 && mark(style, plural(count, "new alarm")),
  isViewer && mark("none", "View only"),
  h("span#connection", isLive ? mark("good", "Live") : mark("bad", "Not live")),
]);

const showWarning = redraw(byId("warning"), (warning) => {
  if (!warning) return null;
  return h(
    "div",
    h("p", h("strong", warning.title), " ", rich(warning.text)),
    warning.needsKey && h("button", { type: "button", onclick: promptKey }, "Enter a key"),
  );
});

function findWarning() {
  const { isLive, problem, seen } = source;
  if (isLive || (!seen && !problem && performance.now() < START_MS)) return null;

  const age = seen ? `The values are from ${moment(seen)}. ` : "";
  if (problem?.status === 401 || problem?.status === 403) {
    return { title: "No access.", text: `${age}The host says: ${problem.message}.`, needsKey: true };
  }
  if (problem?.status === 404) return { title: "This panel is not running.", text: `${age}Waiting for it…` };

  const cause = problem ? `The host says: ${problem.message}. ` : "";
  return { title: "No connection.", text: `${age}${cause}Trying again…` };
}

function update() {
  const { isLive, layout } = source;
  const alarms = (source.alarms ?? []).filter(needsAttention);
  const style = alarms.some((alarm) => styleOfSeverity(alarm) === "bad") ? "bad" : "wait";
  showStanding({ isLive, isViewer: layout?.may_operate === false, count: alarms.length, style });
  showWarning(findWarning());

  // The clock shows from afar that the screen has not frozen.
  if (isLive) setText(byId("clock"), moment(now()).slice(11));
  const signOut = byId("sign-out");
  if (signOut.hidden === Boolean(key())) signOut.hidden = !key();

  for (const widget of widgets) widget.update();
}

function showTitle(title) {
  document.title = title;
  setText(byId("title"), title);
}

function showLayout(layout) {
  if (layout.is_panel_key) keepKey();
  showTitle(layout.title ?? name);
  widgets = showWidgets(layout);
}

showTitle(name);
byId("sign-out").addEventListener("click", forgetKey);
document.addEventListener("visibilitychange", update);
setInterval(update, TICK_MS);
source.follow(showLayout, update);
