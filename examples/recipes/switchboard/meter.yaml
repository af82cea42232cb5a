format: "2.0"
vars: { name: null, address: null, unit: 1, every: 10s }
outputs: { readings: { from: label } }
nodes:
  read:
    type: ModbusRead
    config:
      address: "{{ vars.address }}"
      unit_id: "{{ vars.unit }}"
      every: "{{ vars.every }}"
      registers: [{ name: energy, table: input, address: 2, type: int32, scale: 0.001 }]
  label:
    type: Map
    from: read
    config: { new_field: meter, expression: vars.name }
