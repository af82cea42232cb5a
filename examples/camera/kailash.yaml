# For `kailash deploy up examples/camera --to compose`. Remove `python` for a real camera, which needs ffmpeg.
flows: [camera]
deploy: { python: false }
