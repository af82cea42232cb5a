# A hub and two devices. See guides/containers.md.
name: kailash-hub

x-kailash: &kailash
  image: ${KAILASH_IMAGE:-kailash}
  read_only: true
  cap_drop: [ALL]
  logging: { driver: json-file, options: { max-size: 10m, max-file: "3" } }

x-command: &command
  <<: *kailash
  depends_on: { hub: { condition: service_healthy } }
  environment: { KAILASH_URL: "http://hub:8470", KAILASH_KEY: "file:/secrets/key" }

x-device: &device
  <<: *kailash
  restart: unless-stopped
  environment: { CLOUD_URL: "http://hub:8470", API_KEY: "file:/data/hub-key" }

services:
  secrets:
    <<: *kailash
    command: keys generate key
    volumes: ["secrets:/data"]
  hub:
    <<: *kailash
    restart: unless-stopped
    healthcheck: { test: [CMD, kailash, health, --ready], interval: 2s, start_period: 1m }
    depends_on: { secrets: { condition: service_completed_successfully } }
    environment: { KAILASH_FIRST_KEY: "file:/secrets/key", KAILASH_DEVICES__KEEP_DAYS: 30 }
    ports: ["127.0.0.1:${PORT:-8470}:8470"]
    volumes: ["hub:/data", "secrets:/secrets:ro"]
  # Each device gets its own key in its volume, and never sees that of the hub.
  add-van-1:
    <<: *command
    command: hub add van-1 --save hub-key
    volumes: ["van-1:/data", "secrets:/secrets:ro"]
  add-van-2:
    <<: *command
    command: hub add van-2 --save hub-key
    volumes: ["van-2:/data", "secrets:/secrets:ro"]
  van-1:
    <<: *device
    depends_on: { add-van-1: { condition: service_completed_successfully } }
    volumes: ["van-1:/data"]
  van-2:
    <<: *device
    depends_on: { add-van-2: { condition: service_completed_successfully } }
    volumes: ["van-2:/data"]
  # `docker compose -f hub.yaml run --rm kailash COMMAND` runs a command at the hub.
  kailash:
    <<: *command
    profiles: [commands]
    volumes: ["secrets:/secrets:ro"]

volumes: { secrets: {}, hub: {}, van-1: {}, van-2: {} }
