# Makes a thumbnail. Needs astronaut.png, which is in examples/data/vision of the repository.
format: "2.0"
nodes:
  photo:
    type: FileReader
    config: { file_path: astronaut.png }
  small:
    type: ResizeImage
    from: photo
    config: { width: 64, jpeg: true }
