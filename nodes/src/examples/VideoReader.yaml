# A flow that plays a video in a loop at http://127.0.0.1:8090. Start it with `kailash flow run`.
# Needs the video, which is in examples/data/vision of the repository.
format: "2.0"
nodes:
  video:
    type: VideoReader
    config:
      file_path: bunny_320x180_mjpeg.avi
      repeat: 0
  show:
    type: Gateway
    from: video
    stream: realtime
    config: { listen: "127.0.0.1:8090", streams: [video] }
