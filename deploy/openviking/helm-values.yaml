# Adds RAGFS to OpenViking's own Helm chart. See "Kubernetes" in docs/guides/production.md.
image:
  repository: registry.example.com/openviking-ragfs  # built from the Dockerfile in this directory
  tag: "0.6.0"

podAnnotations:
  # The chart cannot create a second ConfigMap, so the volume below turns this annotation into a file.
  ragfs.yaml: |
    storage:
      agfs:
        cache:
          embedded: {dram_bytes: 1GiB}  # the chart limits the pod to 4Gi
    python:
      metrics_listen: 0.0.0.0:9464  # without authentication
  prometheus.io/scrape: "true"
  prometheus.io/port: "9464"

# Helm replaces a list as a whole, so add your own entries to these three.
extraEnv:
  - {name: RAGFS_CONFIG, value: /etc/ragfs/ragfs.yaml}
extraVolumes:
  - name: ragfs
    downwardAPI:
      items: [{path: ragfs.yaml, fieldRef: {fieldPath: "metadata.annotations['ragfs.yaml']"}}]
extraVolumeMounts:
  - {name: ragfs, mountPath: /etc/ragfs, readOnly: true}
