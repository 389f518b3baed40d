# Prometheus alert rules for the RAGFS server and the Python module. RagfsDown needs a job name that starts with
# "ragfs". A failed cache only makes reads slower, so its alerts are warnings. The runbook is in
# docs/operations/monitoring.md, and the tests are in alerts_test.yml.
groups:
  - name: ragfs
    rules:
      - alert: RagfsDown
        expr: up{job=~"ragfs.*"} == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: Prometheus cannot scrape {{ $labels.instance }}.
          description: Check that the process runs, and that the scrape's token has the metrics scope.

      - alert: RagfsRestarting
        expr: changes(process_start_time_seconds[15m]) > 2 and on (job, instance) ragfs_build_info
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} restarted {{ $value }} times in 15 minutes."
          description: Read the log. If the kernel killed the process for lack of memory, reduce the cache.

      - alert: RagfsMountDown
        expr: ragfs_mount_up == 0
        for: 1m
        labels: {severity: critical}
        annotations:
          summary: The backend of {{ $labels.mount }} on {{ $labels.instance }} is failing.
          description: Writes and uncached reads fail. `ragfs doctor` shows the cause.

      - alert: RagfsBackupFailing
        expr: ragfs_multiwrite_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} cannot copy {{ $labels.mount }} to the backup {{ $labels.backend }}."
          description: Recent changes exist only in the primary. `ragfs doctor` shows the cause.

      - alert: RagfsBackupLagging
        expr: ragfs_multiwrite_lag_seconds > 300 unless ragfs_multiwrite_failing == 1
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: The backup {{ $labels.backend }} of {{ $labels.mount }} on {{ $labels.instance }} is behind.
          description: Wait for a new backup to fill. Otherwise check the latency of its storage.

      - alert: RagfsCacheProviderDown
        expr: ragfs_cache_provider_up == 0
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The cache provider {{ $labels.provider }} of {{ $labels.instance }} is failing.
          description: >-
            {{ if eq $labels.provider "pathlock" }}This is the server of the path locks, so writes fail.
            {{- else }}Reads go to the backends, or fail in strict mode.{{ end }} `ragfs doctor` shows the cause.

      - alert: RagfsCacheProviderDegraded
        expr: >-
          sum without (kind) (rate(ragfs_cache_provider_errors_total{kind=~"timeout|unavailable|internal"}[5m])) > 0.1
          unless ragfs_cache_provider_up == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: Some calls of {{ $labels.instance }} to the cache provider {{ $labels.provider }} keep failing.
          description: Those reads go to the backends. Check each node of the provider.

      - alert: RagfsCacheDiskFailed
        expr: ragfs_store_disk_fenced == 1 or ragfs_store_disk_suspended == 1 or ragfs_store_disk_absent == 1
        for: 2m
        labels: {severity: warning}
        annotations:
          summary: The cache disk {{ $labels.dir }} of {{ $labels.instance }} is out of service.
          description: "`ragfs disk list` shows the cause. Replace the disk, then run `ragfs disk attach`."

      - alert: RagfsCacheRevalidating
        expr: >-
          ragfs_cache_coordination_degraded == 1 and on (job, instance) ragfs_cache_enabled == 1
          unless on (job, instance, mount) ragfs_mount_up == 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} revalidates every cache hit of {{ $labels.mount }}."
          description: Reads are correct but slow. `ragfs cache stats` shows the cause.

      - alert: RagfsCacheScansBehind
        expr: ragfs_cache_scans_behind == 1 unless on (job, instance, mount) ragfs_mount_up == 0
        for: 30m
        labels: {severity: warning}
        annotations:
          summary: The scans of {{ $labels.instance }} do not cover the reads of {{ $labels.mount }}.
          description: Reads are correct, but wait for S3. `ragfs doctor` shows the cause and the setting to change.

      - alert: RagfsCacheMismatch
        expr: increase(ragfs_cache_outside_change_total[15m]) > 0
        labels: {severity: warning}
        annotations:
          summary: Cached files of {{ $labels.mount }} on {{ $labels.instance }} differed from the backend.
          description: Another program has changed an exclusive mount. If that is expected, remove the setting exclusive.

      - alert: RagfsInvalidationBacklog
        expr: ragfs_cache_retry_pending > 0 unless on (job, instance) ragfs_cache_provider_up == 0
        for: 15m
        labels: {severity: warning}
        annotations:
          summary: The cache provider of {{ $labels.instance }} does not confirm deletes.
          description: Reads stay correct, but more of them miss. Check the provider's permissions and load.

      - alert: RagfsRedisFull
        expr: rate(ragfs_cache_provider_errors_total{provider="redis", kind="full"}[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: The Redis server of {{ $labels.instance }} is full and rejects new entries.
          description: Reads stay correct, but more of them miss. Raise maxmemory, or see the runbook for its policy.

      - alert: RagfsHttpErrors
        expr: >-
          sum without (class) (rate(ragfs_http_responses_total{class="5xx"}[5m]))
          / sum without (class) (rate(ragfs_http_responses_total[5m])) > 0.05
        for: 5m
        labels: {severity: critical}
        annotations:
          summary: "{{ $labels.instance }} answers {{ $value | humanizePercentage }} of its requests with 5xx."
          description: The log lines with action=request_failed show the causes.

      - alert: RagfsHttpOverloaded
        expr: rate(ragfs_http_overloaded_total[5m]) + rate(ragfs_http_connections_rejected_total[5m]) > 0
        for: 10m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} rejects requests or connections because it is overloaded."
          description: Check the latency of the backends, or raise server.worker_threads or server.max_connections.

      - alert: RagfsFileDescriptorsLow
        expr: process_open_fds / process_max_fds > 0.8 and on (job, instance) ragfs_build_info
        for: 5m
        labels: {severity: warning}
        annotations:
          summary: "{{ $labels.instance }} uses {{ $value | humanizePercentage }} of its file descriptors."
          description: Raise the limit (LimitNOFILE, ulimit -n), or lower server.max_connections.
