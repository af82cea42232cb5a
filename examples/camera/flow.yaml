# A camera, a detector with two replicas, both streams in a browser, and a log of the detections on disk.
#
#   cargo run --features vision -- flow run examples/camera/flow.yaml
#
# Open http://127.0.0.1:8090. For a real camera, replace the config of `camera` with `{ device: /dev/video0 }` or
# `{ url: "rtsp://admin@192.168.1.64/stream", password: "env:CAMERA_PASSWORD" }`.
format: "2.0"
name: camera
nodes:
  camera:
    type: VideoReader
    config: { file_path: files/bunny_320x180_mjpeg.avi, repeat: 0 }
  detect:
    type: ONNXModel
    from: camera
    stream: realtime
    flow: { replicas: 2 }
    config: { model_path: files/version-RFB-320.onnx, task: ultraface, min_score: 0.5 }
  draw:
    type: DrawBoxes
    from: detect.annotated
    stream: realtime
  dashboard:
    type: Gateway
    from: { camera: camera, detections: draw }
    stream: realtime
    config: { streams: [camera, detections], listen: "127.0.0.1:8090" }
  log:
    type: JSONLinesLog
    from: detect.result
    config: { folder: detections }
