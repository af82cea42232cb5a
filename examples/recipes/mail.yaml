format: "2.0"
name: mail
vars:
  meter: 127.0.0.1:5020
  server: smtp://127.0.0.1:2525
  limit: 207
  patience: 1m
nodes:
  meter:
    type: ModbusRead
    config:
      address: "{{ vars.meter }}"
      registers: [{ name: voltage, table: input, address: 0, type: float32 }]
  low:
    type: Alarm
    from: meter
    config: { key: name, when: "quality == 'bad' or value < vars.limit", for: "{{ vars.patience }}" }
  mail:
    type: SendEmail
    from: low.raised
    config:
      server: "{{ vars.server }}"
      from: Hall 2 <hall2@plant.example>
      to: electrician@plant.example
      subject: Low {{ key }} in hall 2
      text: The {{ key }} has been below {{ vars.limit }} V, or unknown, since {{ since }}.
