# Two OpenViking replicas on one S3 bucket. See docs/guides/openviking.md for the image and the file .env.
name: openviking

x-openviking: &openviking
  image: openviking-ragfs
  pull_policy: never
  restart: unless-stopped

x-replica: &replica
  <<: *openviking
  command: [openviking-server, --host, 0.0.0.0, --port, "1933"]
  stop_grace_period: 90s  # a stop during an outage of the store takes over a minute
  env_file: .env
  environment: {OPENVIKING_CONFIG_FILE: /etc/ov.conf, RAGFS_CONFIG: /etc/ragfs.yaml}
  configs: [{source: openviking, target: /etc/ov.conf}, {source: ragfs, target: /etc/ragfs.yaml}]
  networks: [clients, storage]

services:
  replica-1:
    <<: *replica
    ports: ["127.0.0.1:1933:1933"]
    volumes: ["replica-1:/app/.openviking"]
    depends_on:
      redis: {condition: service_started}
      vectors: {condition: service_healthy}

  replica-2:
    <<: *replica
    ports: ["127.0.0.1:1934:1933"]
    volumes: ["replica-2:/app/.openviking"]
    # At their first start, both would create the vector collection.
    depends_on:
      replica-1: {condition: service_healthy}

  # OpenViking's embedded vector store allows only one process. The image's health check uses port 1933.
  vectors:
    <<: *openviking
    command: [uvicorn, --host, 0.0.0.0, --port, "1933", --app-dir, /opt, "vector_server:app"]
    configs: [{source: vector_server, target: /opt/vector_server.py}]
    volumes: ["vectors:/app/.openviking"]
    networks: [storage]

  # Holds only the invalidation log, which needs no persistence.
  redis:
    image: redis:7
    restart: unless-stopped
    command: [redis-server, --save, ""]
    networks: [storage]

networks:
  clients:
  storage: {internal: true}

volumes:
  replica-1:
  replica-2:
  vectors:

configs:
  openviking: {file: ov.conf}
  ragfs: {file: ragfs.yaml}
  vector_server: {file: vector_server.py}
