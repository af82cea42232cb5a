# Creates an empty saga, as SagaCoordinatorNode of the Kailash SDK for Python does.
format: "2.0"
nodes:
  saga:
    type: SDKSagaCoordinator
    config:
      operation: create_saga
      saga_name: booking
