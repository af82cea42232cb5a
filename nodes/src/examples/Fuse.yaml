# A flow that pairs the items of two sources by time. Start it with `kailash flow run`.
format: "1.0"
nodes:
  camera:
    type: Timer
    config: { every: 0.2, count: 3 }
  lidar:
    type: Timer
    config: { every: 0.2, count: 3 }
  pair:
    type: Fuse
    config:
      streams: [camera, lidar]
      slop: 0.1
  log:
    type: JSONLinesLog
    config: { folder: pairs }
connections:
  - { from: camera.ticks, to: pair.camera, stream: reliable }
  - { from: lidar.ticks, to: pair.lidar, stream: reliable }
  - { from: pair.groups, to: log.data, stream: reliable }
