// The alarms of the plant, and what has happened to them.

import { alarmList } from "./alarmlist.js";
import { api } from "./api.js";
import { add, h, link } from "./dom.js";
import { mark, moment, styleOfSeverity } from "./format.js";
import { polledPage, redraw, table } from "./view.js";

const EVENTS = 100;

export const page = polledPage((main, signal) => {
  const list = alarmList("/alarms", signal);
  const past = h("div#alarm-events");
  const row = ({ number, time, event, by, alarm }) => [
    h("time", { datetime: time }, moment(time)),
    mark(event === "raised" ? styleOfSeverity(alarm) : "none", event),
    alarm.text,
    h("a", { href: link(["flows", alarm.flow], { node: alarm.node }), "data-focus": number }, alarm.flow),
    by,
  ];
  const showPast = redraw(past, (events) =>
    table("events", ["Time", "Event", "Message", "Flow", "By"], events.map(row)),
  );
  add(main, h("section.sheet", list.elements), h("section.sheet", h("h2", "Past events"), past));

  let alarms = [];
  return async () => {
    let isLive = false;
    try {
      ({ alarms } = await api("/alarms", { signal }));
      isLive = true;
    } finally {
      list.show({ alarms, mayOperate: isLive, isLive });
    }
    showPast((await api(`/alarms/events?limit=${EVENTS}`, { signal })).events);
  };
});
