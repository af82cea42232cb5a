# Reports outliers in real server measurements: values more than three standard deviations above the mean.
#
#   kailash run examples/latency_report/workflow.yaml
format: "2.0"
name: latency report
nodes:
  read:
    type: CSVReader
    config: { file_path: ../data/nab/ec2_request_latency_system_failure.csv, infer_types: true }
  usual:
    type: Aggregate
    from: read
    config:
      metrics:
        count: { op: count }
        mean: { op: mean, field: value }
        deviation: { op: std, field: value }
  limit:
    type: Expression
    from: { usual: usual }
    config: { expression: "usual[0].mean + 3 * usual[0].deviation" }
  unusual:
    type: Filter
    from: { data: read, value: limit }
    config: { field: value, operator: ">" }
  worst:
    type: Sort
    from: unusual
    config: { field: value, reverse: true }
  report:
    type: Template
    from: { usual: usual, limit: limit, worst: worst }
    config:
      template: |-
        {{ usual[0].count }} measurements, mean {{ usual[0].mean|round(2) }}, deviation {{ usual[0].deviation|round(2) }}
        {{ worst|length }} are above {{ limit|round(2) }}:
        {%- for row in worst[:5] %}
          {{ row.timestamp }}  {{ row.value }}
        {%- endfor %}
