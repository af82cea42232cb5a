# Makes a thumbnail. Needs astronaut.png, which is in examples/data/vision of the repository.
format: "1.0"
nodes:
  photo:
    type: FileReader
    config: { file_path: astronaut.png }
  small:
    type: ResizeImage
    config: { width: 64, jpeg: true }
connections:
  - { from: photo.data, to: small.image }
