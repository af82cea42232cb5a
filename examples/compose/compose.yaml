# Three hosts as a cluster, with Redis, a worker and the flow in `plant`. See guides/containers.md.
name: kailash-cluster

x-kailash: &kailash
  image: ${KAILASH_IMAGE:-kailash}
  read_only: true
  cap_drop: [ALL]
  logging: { driver: json-file, options: { max-size: 10m, max-file: "3" } }

x-host: &host
  <<: *kailash
  restart: unless-stopped
  stop_grace_period: 2m
  healthcheck: { test: [CMD, kailash, health, --ready], interval: 2s, start_period: 1m }
  depends_on: { secrets: { condition: service_completed_successfully }, redis: { condition: service_started } }
  environment:
    KAILASH_FIRST_KEY: file:/secrets/key
    KAILASH_IDENTITY__CLUSTER_TOKEN: file:/secrets/cluster-token
    KAILASH_CLUSTER__LISTEN: 0.0.0.0:8471
    KAILASH_CLUSTER__FOUNDERS: '["edge-1:8471", "edge-2:8471", "edge-3:8471"]'
    KAILASH_CLUSTER__STOP_WAIT_S: 60
    KAILASH_RUNS__RUNTIME: distributed
    KAILASH_REDIS: redis://redis

services:
  # Creates the secrets at the first start. They stay in a volume.
  secrets:
    <<: *kailash
    command: keys generate key cluster-token
    volumes: ["secrets:/data"]
  edge-1:
    <<: *host
    hostname: edge-1
    ports: ["127.0.0.1:${PORT:-8470}:8470"]
    volumes: ["edge-1:/data", "secrets:/secrets:ro"]
  edge-2:
    <<: *host
    hostname: edge-2
    ports: ["127.0.0.1::8470"]
    volumes: ["edge-2:/data", "secrets:/secrets:ro"]
  edge-3:
    <<: *host
    hostname: edge-3
    ports: ["127.0.0.1::8470"]
    volumes: ["edge-3:/data", "secrets:/secrets:ro"]
  # It has no password, so it has no published port either.
  redis:
    image: ${REDIS_IMAGE:-redis:7}
    command: redis-server --protected-mode no
    restart: unless-stopped
  worker:
    <<: *kailash
    command: worker
    restart: unless-stopped
    healthcheck: { disable: true }
    depends_on: [redis]
    environment: { KAILASH_REDIS: "redis://redis" }
  # Applies the folder. `docker compose run --rm kailash COMMAND` runs any other command.
  kailash:
    <<: *kailash
    command: apply /plant
    depends_on:
      edge-1: { condition: service_healthy }
      edge-2: { condition: service_healthy }
      edge-3: { condition: service_healthy }
    environment: { KAILASH_URL: "http://edge-1:8470", KAILASH_KEY: "file:/secrets/key" }
    volumes: ["./plant:/plant:ro", "secrets:/secrets:ro"]

volumes: { secrets: {}, edge-1: {}, edge-2: {}, edge-3: {} }
