# The configuration of both servers in compose.yaml.
storage:
  agfs:
    mounts:
      - path: /
        type: s3fs
        content_revalidate_ms: 60000  # no other program may write the bucket
        s3:
          endpoint: http://s3:8333
          bucket: context
          access_key_id: ragfs
          secret_access_key_file: /run/secrets/s3_key
    cache:
      provider: redis
      redis:
        endpoints: ["redis://valkey:6379"]
        password_file: /run/secrets/valkey_password
      state_dir: /var/lib/ragfs/state
server:
  address: 0.0.0.0:8080
  tokens_file: /run/secrets/tokens
  tls_certificate_file: /run/secrets/tls_certificate
  tls_key_file: /run/secrets/tls_key
