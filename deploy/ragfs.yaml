# The configuration of ragfs.service, in /etc/ragfs/ragfs.yaml. `ragfs config keys` describes all settings.
storage:
  agfs:
    mounts:
      - {path: /, type: localfs, local_dir: /var/lib/ragfs/data}
    cache:
      provider: embedded
      state_dir: /var/lib/ragfs/state
server:
  # Without tokens, the server answers only its own user and root. Other addresses require tokens and TLS.
  address: 127.0.0.1:8080
  # tokens_file: /etc/ragfs/tokens
