# Writes a reading as a point. Needs InfluxDB with the database `plant`.
format: "2.0"
nodes:
  store:
    type: InfluxDBWriter
    config:
      url: http://127.0.0.1:8000
      database: plant
      measurement: meter
      tags: [name]
      data: [{ name: voltage, value: 230.1, time: "2026-03-02T08:00:00Z" }]
