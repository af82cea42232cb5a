# Checks readings against a table of limits, and reports each broken rule once.
format: "2.0"
nodes:
  limits:
    type: Rules
    config:
      data: [{ celsius: 70, bar: 3 }, { celsius: 85, bar: 3 }, { celsius: 90, bar: 3 }]
      table:
        - { rule: too hot, field: celsius, when: above, limit: 80 }
        - { rule: leaking, field: bar, when: below, limit: 2 }
