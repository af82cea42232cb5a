# Finds the faces in a photo. Needs astronaut.png and the model, both in examples/data/vision of the repository.
format: "1.0"
nodes:
  photo:
    type: FileReader
    config: { file_path: astronaut.png }
  find:
    type: ONNXModel
    config: { model_path: version-RFB-320.onnx, task: ultraface }
connections:
  - { from: photo.data, to: find.input }
