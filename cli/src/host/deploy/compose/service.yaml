  @host@:
    image: @image@
    hostname: @host@
    restart: unless-stopped
    read_only: true
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
    mem_limit: @memory_mb@m
    stop_grace_period: @stop_timeout_s@s
    logging: { driver: json-file, options: { max-size: 10m, max-file: "3" } }
    # Compose does not notice a change of the config file.
    labels: { kailash.config: "@config_digest@" }
    environment:
      KAILASH_CONFIG: /etc/kailash.toml
      KAILASH_FIRST_KEY: file:/run/secrets/key
    env_file: [{ path: secrets/env, format: raw }]
    configs: [{ source: host, target: /etc/kailash.toml }]
    secrets: [key, cluster-token]
    volumes: ["@host@:/data"]
    ports: @ports@
