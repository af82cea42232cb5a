# Renders a message. Each variable is an input.
format: "2.0"
nodes:
  message:
    type: Template
    config:
      template: "{{ alarms|length }} alarms in {{ site }}: {{ alarms|join(', ') }}"
parameters:
  message: { site: hall 1, alarms: [oven, door] }
