# Keeps the total weight of each silo.
format: "2.0"
nodes:
  total:
    type: State
    config:
      data: [{ silo: 1, kg: 40 }, { silo: 2, kg: 15 }, { silo: 1, kg: 25 }]
      key: silo
      initial: 0
      update: state + kg
