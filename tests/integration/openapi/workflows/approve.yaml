format: "1.0"
name: approve
nodes:
  wait: {type: SignalWait, config: {signal_name: approved}}
  told: {type: Expression, config: {expression: "'yes' if answer else 'no'"}}
connections:
  - {from: wait.signal_data, to: told.answer}
