# Two RAGFS servers on one S3 bucket. Valkey holds their shared cache and invalidation log.
# Run ./create_secrets.sh first; see docs/getting-started/install.md.
name: ragfs

x-unprivileged: &unprivileged
  read_only: true
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-ragfs: &ragfs
  <<: *unprivileged
  build: {context: ../.., dockerfile: deploy/Dockerfile}

x-server: &server
  <<: *ragfs
  restart: unless-stopped
  stop_grace_period: 30s  # longer than server.drain_timeout_ms
  tmpfs: [/tmp]
  configs: [{source: ragfs, target: /etc/ragfs/ragfs.yaml}]
  secrets: [tokens, tls_certificate, tls_key, s3_key, valkey_password]
  networks: [clients, storage]
  depends_on:
    create-bucket: {condition: service_completed_successfully}
    valkey: {condition: service_started}

services:
  ragfs-1:
    <<: *server
    ports: ["127.0.0.1:8081:8080"]

  ragfs-2:
    <<: *server
    ports: ["127.0.0.1:8082:8080"]

  valkey:
    <<: *unprivileged
    image: valkey/valkey:9.1.0
    restart: unless-stopped
    user: valkey
    command: [valkey-server, /run/secrets/valkey_config, --save, "", --maxmemory, 256mb,
              --maxmemory-policy, allkeys-lfu]
    secrets: [valkey_config]
    networks: [storage]

  s3:
    image: chrislusf/seaweedfs:4.18
    restart: unless-stopped
    security_opt: ["no-new-privileges:true"]
    # SeaweedFS's other services have no authentication, so they listen only inside the container.
    command: [server, -dir=/data, -ip=127.0.0.1, -ip.bind=127.0.0.1, -master.peers=none, -master.telemetry=false,
              -master.volumePreallocate=false, -master.volumeSizeLimitMB=1024, -volume.max=0,
              -s3, -s3.ip.bind=0.0.0.0, -s3.config=/run/secrets/s3_config, -s3.port.iceberg=0]
    environment: {WEED_MASTER_VOLUME_GROWTH_COPY_1: "1"}
    secrets: [s3_config]
    volumes: ["s3:/data"]
    networks: [storage]

  # Status 409 means that the bucket exists.
  create-bucket:
    <<: *ragfs
    entrypoint:
      - sh
      - -c
      - >-
        echo "user = ragfs:$$(cat /run/secrets/s3_key)" |
        curl --config - --aws-sigv4 aws:amz:us-east-1:s3 --retry 120 --retry-delay 1 --retry-all-errors --noproxy '*'
        --silent --show-error --output /dev/null --write-out '%{http_code}' --request PUT http://s3:8333/context |
        grep -Ex '200|409'
    healthcheck: {disable: true}
    secrets: [s3_key]
    networks: [storage]
    depends_on: [s3]

networks:
  clients:
  storage: {internal: true}

volumes:
  s3:

configs:
  ragfs: {file: ragfs.yaml}

secrets:
  s3_config: {file: secrets/s3_config}
  s3_key: {file: secrets/s3_key}
  tls_certificate: {file: secrets/tls_certificate}
  tls_key: {file: secrets/tls_key}
  tokens: {file: secrets/tokens}
  valkey_config: {file: secrets/valkey_config}
  valkey_password: {file: secrets/valkey_password}
