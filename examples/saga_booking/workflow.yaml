# A saga books a car, a room and a boat: all or none. The boat is already booked, so the saga compensates
# the room and then the car, each by its booking number.
#
#   kailash run examples/saga_booking/workflow.yaml
#
# With `--journal journal`, `kailash resume last --journal journal` resumes an interrupted run.
format: "2.0"
name: saga booking
nodes:
  table:
    type: SQLDatabase
    config:
      connection_string: sqlite:booking.db
      query: "CREATE TABLE IF NOT EXISTS booking (what TEXT, day TEXT, guest TEXT, PRIMARY KEY (what, day))"
  taken:
    type: SQLDatabase
    after: table
    config:
      connection_string: sqlite:booking.db
      query: "INSERT OR REPLACE INTO booking VALUES ('boat', '2026-05-02', 'Grace') RETURNING day"
  order:
    type: Expression
    from: { day: taken.data.0.day }
    config: { expression: "{'day': day, 'guest': 'Ada'}" }
  trip:
    type: SagaCoordinator
    from: { order: order }
    config:
      on_failure: branch
      steps:
        - id: car
          action:
            type: SQLDatabase
            config:
              connection_string: sqlite:booking.db
              query: "INSERT INTO booking VALUES ('car', :day, :guest) RETURNING rowid AS number"
            inputs: { parameters: inputs.order }
          compensation:
            type: SQLDatabase
            config:
              connection_string: sqlite:booking.db
              query: "DELETE FROM booking WHERE rowid = :number"
            inputs: { parameters: action.data.0 }
            retry: { max_attempts: 5 }
        - id: room
          action:
            type: SQLDatabase
            config:
              connection_string: sqlite:booking.db
              query: "INSERT INTO booking VALUES ('room', :day, :guest) RETURNING rowid AS number"
            inputs: { parameters: inputs.order }
          compensation:
            type: SQLDatabase
            config:
              connection_string: sqlite:booking.db
              query: "DELETE FROM booking WHERE rowid = :number"
            inputs: { parameters: action.data.0 }
            retry: { max_attempts: 5 }
        - id: boat
          action:
            type: SQLDatabase
            config:
              connection_string: sqlite:booking.db
              query: "INSERT INTO booking VALUES ('boat', :day, :guest) RETURNING rowid AS number"
            inputs: { parameters: inputs.order }
  left:
    type: SQLDatabase
    from: { trip: trip.compensated }
    config:
      connection_string: sqlite:booking.db
      query: "SELECT what, guest, what = {{ trip.failed_step }} AS wanted FROM booking ORDER BY what"
  report:
    type: Template
    from: { trip: trip.compensated, left: left }
    config:
      template: "no {{ trip.failed_step }}, so given back: {{ trip.compensated|join(', ') }}; the {{ left[0].what }} is {{ left[0].guest }}'s"
