// The alerts of the monitor, and acknowledging them.

import { api, post } from "./api.js";
import { add, h, link, rich } from "./dom.js";
import { ago, mark, styleOfSeverity } from "./format.js";
import { placeOfAlert } from "./home.js";
import { lastHour } from "./plot.js";
import { actions, polledPage, redraw, table } from "./view.js";

export const page = polledPage((main, signal, query) => {
  const showsEnded = query.has("ended");
  const { refusal, button } = actions(signal);
  const list = h("section.sheet");
  const acknowledge = (id) => post(`/monitor/alerts/${id}/acknowledge`).then(refresh);
  const row = (alert) => {
    const { alert_id: id, severity, message, timestamp, resolved, acknowledged } = alert;
    const href = placeOfAlert(alert);
    const state = resolved ? ["ended ", ago(resolved)] : acknowledged && "acknowledged";
    return [
      mark(state ? "none" : styleOfSeverity(alert), severity),
      href ? h("a", { href, "data-focus": `alert ${id}` }, rich(message)) : rich(message),
      ago(timestamp),
      state ? h("span.whole", state) : button("Acknowledge", `alert ${id}`, () => acknowledge(id)),
    ];
  };
  const show = redraw(list, (alerts) =>
    table(showsEnded ? "alerts" : "active alerts", ["Severity", "Message", "Raised", "State"], alerts.map(row)),
  );
  const other = h(
    "a",
    { href: link(["alerts"], { ended: !showsEnded && "yes" }) },
    showsEnded ? "Only active alerts" : "Also ended alerts",
  );
  const label = ({ flow, node }) => flow && `${flow}/${node}`;
  const errors = lastHour(
    { title: "Failed items", metric: "error_rate", label, format: (share) => `${Math.round(share * 100)} %`, max: 1 },
    signal,
  );
  add(main, refusal, list, h("p", other), errors);

  async function refresh() {
    const { alerts } = await api(`/monitor/alerts?active=${!showsEnded}`, { signal });
    show(alerts.map(({ current_value, occurrences, updated, ...alert }) => alert));
  }
  return refresh;
});
