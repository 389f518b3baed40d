# The demonstration of ./run, for systems that cannot build it. Its console is at http://127.0.0.1:8080.
#   docker compose --file deploy/demo.yaml up --build
name: ragfs-demo

services:
  demo:
    build: {context: .., dockerfile: deploy/Dockerfile, target: build}
    environment: {RAGFS_PROGRAM: build/release/ragfs}
    # The server needs no tokens: it has only the sample tree, is read-only, and is published only on loopback.
    command:
      - sh
      - -c
      - >-
        ./run --exit &&
        echo "Those commands work inside the container. On your computer, open http://127.0.0.1:8080" &&
        exec $$RAGFS_PROGRAM --root workspace serve --read-only --insecure --address 0.0.0.0:8080
    ports: ["127.0.0.1:8080:8080"]
    stop_grace_period: 10s  # Podman would otherwise kill it at once
    cap_drop: [ALL]
    security_opt: ["no-new-privileges:true"]
