# A flow that plays a video in a loop at http://127.0.0.1:8090. Start it with `kailash flow run`.
# Needs the video, which is in examples/data/vision of the repository.
format: "1.0"
nodes:
  video:
    type: VideoReader
    config:
      file_path: bunny_320x180_mjpeg.avi
      repeat: 0
  show:
    type: Gateway
    config: { listen: "127.0.0.1:8090", streams: [video] }
connections:
  - { from: video.frames, to: show.video, stream: realtime }
