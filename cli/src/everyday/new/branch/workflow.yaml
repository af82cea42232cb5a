# Reads sensors.csv and writes an alarm or an all-clear to report.txt.
# Take the other branch:  kailash run workflow.yaml --param check.value=40
format: "1.0"
name: "{{name}}"
description: Selects one of two reports by the highest temperature.
nodes:
  read:
    type: CSVReader
    config:
      file_path: sensors.csv
      infer_types: true
  highest:
    type: Aggregate
    config:
      metrics:
        highest: { op: max, field: temperature }
  check:
    type: Switch
    config:
      condition_field: highest
      operator: ">"
      value: 30
  alarm:
    type: Template
    config:
      template: "Too warm: {{ item.highest }} degrees.\n"
  calm:
    type: Template
    config:
      template: "All is well: {{ item.highest }} degrees at most.\n"
  either:
    type: Merge
  write:
    type: TextWriter
    config:
      file_path: report.txt
connections:
  - { from: read.data, to: highest.data }
  - { from: highest.result.0, to: check.input_data }
  - { from: check.true_output, to: alarm.item }
  - { from: check.false_output, to: calm.item }
  - { from: alarm.text, to: either.data1 }
  - { from: calm.text, to: either.data2 }
  - { from: either.merged_data, to: write.text }
