# Reserves a room, then reads the payment. Without the file payment.json, the saga releases the room.
format: "2.0"
nodes:
  booking:
    type: SagaCoordinator
    config:
      on_failure: branch
      steps:
        - id: room
          action: { type: TextWriter, config: { file_path: room.txt, text: reserved } }
          compensation: { type: TextWriter, config: { file_path: room.txt, text: free } }
        - id: payment
          action: { type: JSONReader, config: { file_path: payment.json } }
