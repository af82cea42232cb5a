format: "2.0"
name: ovens
vars:
  line: 127.0.0.1:5020
nodes:
  line:
    type: ModbusRead
    config:
      address: "{{ vars.line }}"
      registers: &registers
        - { name: oven1.temperature, address: 0, type: int16, scale: 0.1 }
        - { name: oven1.setpoint, address: 1 }
        - { name: oven1.heating, address: 0, table: coil }
        - { name: oven1.door, address: 0, table: discrete }
        - { name: oven2.temperature, address: 2, type: int16, scale: 0.1 }
        - { name: oven2.setpoint, address: 3 }
        - { name: oven2.heating, address: 1, table: coil }
        - { name: oven2.door, address: 1, table: discrete }
        - { name: oven3.temperature, address: 4, type: int16, scale: 0.1 }
        - { name: oven3.setpoint, address: 5 }
        - { name: oven3.heating, address: 2, table: coil }
        - { name: oven3.door, address: 2, table: discrete }
  history: { type: History, from: line }
  hot:
    type: Alarm
    from: line
    config:
      key: name
      when: name.endswith('.temperature') and value > 240
      until: value < 235
      for: 2s
      text: "{{ name.split('.')[0] }} is above 240 °C"
      severity: critical
  panel:
    type: Panel
    config:
      title: Oven line
      show:
        - { alarms: true }
        - { gauge: "*.temperature", label: Temperature, unit: °C, min: 0, max: 300 }
        - { chart: "*.temperature", label: Temperature, unit: °C, span: 7d }
        - { number: "*.setpoint", label: Set point, unit: °C, min: 20, max: 260, step: 1, confirm: true }
        - { switch: "*.heating", label: Heating }
        - { lamp: "*.door", label: Door open, color: amber }
        - { timeline: "*.heating", label: Heating, span: 1d }
  write:
    type: ModbusWrite
    from: panel
    config: { address: "{{ vars.line }}", registers: *registers, idempotent: true }
