# Logs the alarms of all flows of a host that are not acknowledged within ten minutes.
format: "2.0"
name: escalation
nodes:
  alarms: { type: AlarmEvents, config: { flows: "*", escalate_after: 10m } }
  log: { type: JSONLinesLog, from: alarms.escalated, config: { folder: escalated } }
