# A flow that pairs the items of two sources by time. Start it with `kailash flow run`.
format: "2.0"
links: reliable
nodes:
  camera:
    type: Timer
    config: { every: 0.2, count: 3 }
  lidar:
    type: Timer
    config: { every: 0.2, count: 3 }
  pair:
    type: Fuse
    from: { camera: camera, lidar: lidar }
    config:
      streams: [camera, lidar]
      slop: 0.1
  log:
    type: JSONLinesLog
    from: pair
    config: { folder: pairs }
