# Reports outliers in real server measurements: values more than three standard deviations above the mean.
#
#   kailash run examples/latency_report/workflow.yaml
format: "1.0"
name: latency report
nodes:
  read:
    type: CSVReader
    config: { file_path: examples/data/nab/ec2_request_latency_system_failure.csv, infer_types: true }
  usual:
    type: Aggregate
    config:
      metrics:
        count: { op: count }
        mean: { op: mean, field: value }
        deviation: { op: std, field: value }
  limit:
    type: Expression
    config: { expression: "usual[0].mean + 3 * usual[0].deviation" }
  unusual:
    type: Filter
    config: { field: value, operator: ">" }
  worst:
    type: Sort
    config: { field: value, reverse: true }
  report:
    type: Template
    config:
      template: |-
        {{ usual[0].count }} measurements, mean {{ usual[0].mean|round(2) }}, deviation {{ usual[0].deviation|round(2) }}
        {{ worst|length }} are above {{ limit|round(2) }}:
        {%- for row in worst[:5] %}
          {{ row.timestamp }}  {{ row.value }}
        {%- endfor %}
connections:
  - { from: read.data, to: usual.data }
  - { from: usual.result, to: limit.usual }
  - { from: read.data, to: unusual.data }
  - { from: limit.result, to: unusual.value }
  - { from: unusual.filtered_data, to: worst.data }
  - { from: usual.result, to: report.usual }
  - { from: limit.result, to: report.limit }
  - { from: worst.sorted_data, to: report.worst }
