# Cuts the faces out of a photo. Needs astronaut.png and the model, both in examples/data/vision of the repository.
format: "2.0"
nodes:
  photo:
    type: FileReader
    config: { file_path: astronaut.png }
  find:
    type: ONNXModel
    from: photo
    config: { model_path: version-RFB-320.onnx, task: ultraface }
  faces:
    type: CropImage
    from: find.annotated
    config: { jpeg: true }
