# Detects faces in a video. A web page shows the latest frame with bounding boxes; a log on disk records all detections.
#
#   cargo run --features vision -- flow run examples/faces/flow.yaml
#
# Open http://127.0.0.1:8090 in a browser. For a camera, replace `VideoReader` with `MJPEGCamera` and a `url`.
format: "2.0"
name: faces
nodes:
  video:
    type: VideoReader
    config: { file_path: ../data/vision/bunny_320x180_mjpeg.avi, repeat: 0 }
  find:
    type: FaceDetector
    from: video.frames
    stream: realtime
    config: { model_path: ../data/vision/version-RFB-320.onnx, min_score: 0.5, draw: true }
  show:
    type: Gateway
    from: { faces: find.picture }
    stream: realtime
    config: { streams: [faces], listen: "127.0.0.1:8090" }
  log:
    type: JSONLinesLog
    from: find.faces
    config: { folder: faces }
