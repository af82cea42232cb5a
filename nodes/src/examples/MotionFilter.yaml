# A flow that looks for faces only when a tenth of the picture has changed. Start it with `kailash flow run`.
# Needs the video and the model, both in examples/data/vision of the repository.
format: "2.0"
links: reliable
nodes:
  video:
    type: VideoReader
    config: { file_path: bunny_320x180_mjpeg.avi, fps: 0 }
  moving:
    type: MotionFilter
    from: video
    config: { min_area: 0.1 }
  find:
    type: ONNXModel
    from: moving
    config: { model_path: version-RFB-320.onnx, task: ultraface }
  log:
    type: JSONLinesLog
    from: find.result
    config: { folder: faces }
