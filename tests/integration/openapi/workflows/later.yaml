format: "1.0"
name: later
nodes:
  nap: {type: Delay, config: {seconds: 3600}}
