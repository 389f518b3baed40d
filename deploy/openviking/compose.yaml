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
  environment:
    OPENVIKING_CONFIG_FILE: /etc/ov.conf
    RAGFS_CONFIG: /etc/ragfs.yaml
    QUEUE_DSN: host=database user=openviking password=${DATABASE_PASSWORD:?}
  configs: [{source: openviking, target: /etc/ov.conf}, {source: ragfs, target: /etc/ragfs.yaml}]
  networks: [clients, storage]

services:
  replica-1:
    <<: *replica
    ports: ["127.0.0.1:1933:1933"]
    volumes: ["replica-1:/app/.openviking"]
    depends_on:
      database: {condition: service_healthy}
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

  # Holds the accounts, tasks, watches and queues. At its first start, it creates their tables from OpenViking's sources.
  database:
    image: postgres:17
    restart: unless-stopped
    environment: {POSTGRES_USER: openviking, POSTGRES_PASSWORD: "${DATABASE_PASSWORD:?}"}
    working_dir: /sources
    configs: [{source: tables, target: /docker-entrypoint-initdb.d/tables.sql}]
    volumes:
      - database:/var/lib/postgresql/data
      - {type: bind, source: "${OPENVIKING_SOURCES:?}", target: /sources, read_only: true}
    # The check uses TCP, because the server already answers on its Unix socket while it creates the tables.
    healthcheck: {test: [CMD, pg_isready, --host, 127.0.0.1, --username, openviking], interval: 5s, retries: 24}
    networks: [storage]

  # Holds the invalidation log and OpenViking's coordination, which need no persistence.
  redis:
    image: redis:7
    restart: unless-stopped
    command: [redis-server, --save, ""]
    networks: [storage]

networks:
  clients:
  storage: {internal: true}

volumes:
  database:
  replica-1:
  replica-2:
  vectors:

configs:
  openviking: {file: ov.conf}
  ragfs: {file: ragfs.yaml}
  tables: {file: tables.sql}
  vector_server: {file: vector_server.py}
