# A flow that shows a camera at http://127.0.0.1:8090. Needs the camera; start it with `kailash flow run`.
format: "2.0"
nodes:
  camera:
    type: MJPEGCamera
    config:
      url: http://127.0.0.1:8000/video.mjpg
      timeout_s: 5
  show:
    type: Gateway
    from: camera
    stream: realtime
    config: { listen: "127.0.0.1:8090", streams: [door] }
