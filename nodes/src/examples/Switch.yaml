# Routes a ticket by its priority, to `case_high`, `case_low` or `default`.
format: "2.0"
nodes:
  route:
    type: Switch
    config:
      input_data: { ticket: 17, priority: high }
      condition_field: priority
      cases: [high, low]
