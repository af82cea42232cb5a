format: "2.0"
name: shifts
vars: { zone: UTC, follow: false }
nodes:
  pumps:
    type: CSVReader
    config: { file_path: pumps.csv, follow: "{{ vars.follow }}" }
  shifts:
    type: Window
    from: pumps
    config:
      key: pump
      time: at
      calendar: ["06:00", "14:00", "22:00"]
      timezone: "{{ vars.zone }}"
      metrics:
        minutes: { op: duration, when: state == 'on', unit: 1m }
  row:
    type: Map
    from: shifts.windows
    config: { expression: "{'shift': start, 'pump': pump, 'minutes': minutes | round(2)}" }
  write:
    type: CSVWriter
    from: row
    config: { file_path: running.csv }
