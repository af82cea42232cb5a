# Cuts the faces out of a photo. Needs astronaut.png and the model, both in examples/data/vision of the repository.
format: "1.0"
nodes:
  photo:
    type: FileReader
    config: { file_path: astronaut.png }
  find:
    type: ONNXModel
    config: { model_path: version-RFB-320.onnx, task: ultraface }
  faces:
    type: CropImage
    config: { jpeg: true }
connections:
  - { from: photo.data, to: find.input }
  - { from: find.annotated, to: faces.image }
