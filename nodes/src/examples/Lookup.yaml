# Adds the hall of its machine to each reading. The table can also be a file or a query.
format: "2.0"
nodes:
  locate:
    type: Lookup
    config:
      data: [{ machine: 7, celsius: 21 }]
      table: [{ machine: 7, hall: north }, { machine: 9, hall: south }]
      key: machine
