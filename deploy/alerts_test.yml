# promtool test rules deploy/alerts_test.yml
# Each alert fires for instance "a" and then resolves. The other instances are similar cases that must not fire.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - interval: 1m
    input_series:
      - {series: 'up{job="ragfs", instance="a"}', values: 1x4 0x9 1x9}
      - {series: 'up{job="ragfs", instance="b"}', values: 1x4 0 1x2 0 1x13}
      - {series: 'up{job="node", instance="c"}', values: 0x30}
    alert_rule_test:
      - {alertname: RagfsDown, eval_time: 5m}
      - alertname: RagfsDown
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, severity: critical}
            exp_annotations:
              summary: Prometheus cannot scrape a.
              description: Check that the process runs, and that the scrape's token has the metrics scope.
      - {alertname: RagfsDown, eval_time: 16m}

  - interval: 1m
    input_series:
      - {series: 'ragfs_build_info{job="ragfs", instance="a"}', values: 1x60}
      - {series: 'process_start_time_seconds{job="ragfs", instance="a"}', values: 1x4 2 3 4x40}
      - {series: 'ragfs_build_info{job="ragfs", instance="b"}', values: 1x60}
      - {series: 'process_start_time_seconds{job="ragfs", instance="b"}', values: 1x4 2x40}
      - {series: 'process_start_time_seconds{job="node", instance="c"}', values: 1+1x40}
    alert_rule_test:
      - {alertname: RagfsRestarting, eval_time: 6m}
      - alertname: RagfsRestarting
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, severity: warning}
            exp_annotations:
              summary: a restarted 3 times in 15 minutes.
              description: Read the log. If the kernel killed the process for lack of memory, reduce the cache.
      - {alertname: RagfsRestarting, eval_time: 30m}

  - interval: 1m
    input_series:
      - {series: 'ragfs_mount_up{job="ragfs", instance="a", mount="/s3"}', values: 1x4 0x9 1x9}
      - {series: 'ragfs_mount_up{job="ragfs", instance="b", mount="/s3"}', values: 1x4 0 1x2 0 1x13}
    alert_rule_test:
      - {alertname: RagfsMountDown, eval_time: 5m}
      - alertname: RagfsMountDown
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, mount: /s3, severity: critical}
            exp_annotations:
              summary: The backend of /s3 on a is failing.
              description: Writes and uncached reads fail. `ragfs doctor` shows the cause.
      - {alertname: RagfsMountDown, eval_time: 16m}

  - interval: 1m
    input_series:
      - {series: 'ragfs_cache_provider_up{job="ragfs", instance="a", provider="redis"}', values: 1x4 0x9 1x9}
      - {series: 'ragfs_cache_provider_up{job="ragfs", instance="b", provider="redis"}', values: 1x4 0 1x2 0 1x13}
      - {series: 'ragfs_cache_provider_up{job="ragfs", instance="c", provider="pathlock"}', values: 1x4 0x9 1x9}
    alert_rule_test:
      - {alertname: RagfsCacheProviderDown, eval_time: 6m}
      - alertname: RagfsCacheProviderDown
        eval_time: 9m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, provider: redis, severity: warning}
            exp_annotations:
              summary: The cache provider redis of a is failing.
              description: Reads go to the backends, or fail in strict mode. `ragfs doctor` shows the cause.
          - exp_labels: {job: ragfs, instance: c, provider: pathlock, severity: warning}
            exp_annotations:
              summary: The cache provider pathlock of c is failing.
              description: This is the server of the path locks, so writes fail. `ragfs doctor` shows the cause.
      - {alertname: RagfsCacheProviderDown, eval_time: 16m}

  # a probes a lost node, b has rare timeouts, and c has lost the whole provider.
  - interval: 1m
    input_series:
      - {series: 'ragfs_cache_provider_errors_total{instance="a", provider="redis", kind="timeout"}', values: 0+12x15}
      - {series: 'ragfs_cache_provider_errors_total{instance="b", provider="redis", kind="timeout"}', values: 0+1x15}
      - {series: 'ragfs_cache_provider_errors_total{instance="c", provider="redis", kind="timeout"}', values: 0+12x15}
      - {series: 'ragfs_cache_provider_up{instance="c", provider="redis"}', values: 0x15}
    alert_rule_test:
      - {alertname: RagfsCacheProviderDegraded, eval_time: 9m}
      - alertname: RagfsCacheProviderDegraded
        eval_time: 15m
        exp_alerts:
          - exp_labels: {instance: a, provider: redis, severity: warning}
            exp_annotations:
              summary: Some calls of a to the cache provider redis keep failing.
              description: Those reads go to the backends. Check each node of the provider.

  - interval: 1m
    input_series:
      - {series: 'ragfs_store_disk_suspended{job="ragfs", instance="a", dir="/mnt/ssd"}', values: 0x4 1 0x17}
      - {series: 'ragfs_store_disk_fenced{job="ragfs", instance="a", dir="/mnt/ssd"}', values: 0x5 1 0x16}
      - {series: 'ragfs_store_disk_absent{job="ragfs", instance="a", dir="/mnt/ssd"}', values: 0x6 1x7 0x9}
      - {series: 'ragfs_store_disk_suspended{job="ragfs", instance="b", dir="/mnt/ssd"}', values: 0x4 1 0x17}
      - {series: 'ragfs_store_disk_drained{job="ragfs", instance="b", dir="/mnt/ssd"}', values: 1x23}
    alert_rule_test:
      - {alertname: RagfsCacheDiskFailed, eval_time: 6m}
      - alertname: RagfsCacheDiskFailed
        eval_time: 7m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, dir: /mnt/ssd, severity: warning}
            exp_annotations:
              summary: The cache disk /mnt/ssd of a is out of service.
              description: "`ragfs disk list` shows the cause. Replace the disk, then run `ragfs disk attach`."
      - {alertname: RagfsCacheDiskFailed, eval_time: 16m}

  - interval: 1m
    input_series:
      - {series: 'ragfs_cache_coordination_degraded{job="ragfs", instance="a", mount="/s3"}', values: 1x19 0x9}
      - {series: 'ragfs_cache_enabled{job="ragfs", instance="a"}', values: 1x30}
      - {series: 'ragfs_cache_coordination_degraded{job="ragfs", instance="a", mount="/down"}', values: 1x30}
      - {series: 'ragfs_mount_up{job="ragfs", instance="a", mount="/down"}', values: 0x30}
      - {series: 'ragfs_cache_coordination_degraded{job="ragfs", instance="b", mount="/s3"}', values: 1x19 0x9}
      - {series: 'ragfs_cache_enabled{job="ragfs", instance="b"}', values: 0x30}
    alert_rule_test:
      - {alertname: RagfsCacheRevalidating, eval_time: 9m}
      - alertname: RagfsCacheRevalidating
        eval_time: 15m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, mount: /s3, severity: warning}
            exp_annotations:
              summary: a revalidates every cache hit of /s3.
              description: Reads are correct but slow. `ragfs cache stats` shows the cause.
      - {alertname: RagfsCacheRevalidating, eval_time: 21m}

  - interval: 1m
    input_series:
      - {series: 'ragfs_cache_scans_behind{job="ragfs", instance="a", mount="/s3"}', values: 1x39 0x9}
      - {series: 'ragfs_cache_scans_behind{job="ragfs", instance="a", mount="/down"}', values: 1x50}
      - {series: 'ragfs_mount_up{job="ragfs", instance="a", mount="/down"}', values: 0x50}
    alert_rule_test:
      - {alertname: RagfsCacheScansBehind, eval_time: 29m}
      - alertname: RagfsCacheScansBehind
        eval_time: 35m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, mount: /s3, severity: warning}
            exp_annotations:
              summary: The scans of a do not cover the reads of /s3.
              description: Reads are correct, but wait for S3. `ragfs doctor` shows the cause and the setting to change.
      - {alertname: RagfsCacheScansBehind, eval_time: 41m}

  - interval: 1m
    input_series:
      - {series: 'ragfs_cache_outside_change_total{job="ragfs", instance="a", mount="/s3"}', values: 0x4 1x40}
      - {series: 'ragfs_cache_outside_change_total{job="ragfs", instance="b", mount="/s3"}', values: 3x40}
    alert_rule_test:
      - {alertname: RagfsCacheMismatch, eval_time: 4m}
      - alertname: RagfsCacheMismatch
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, mount: /s3, severity: warning}
            exp_annotations:
              summary: Cached files of /s3 on a differed from the backend.
              description: Another program has changed an exclusive mount. If that is expected, remove the setting exclusive.
      - {alertname: RagfsCacheMismatch, eval_time: 25m}

  - interval: 1m
    input_series:
      - {series: 'ragfs_cache_retry_pending{job="ragfs", instance="a"}', values: 7x19 0x9}
      - {series: 'ragfs_cache_provider_up{job="ragfs", instance="a", provider="redis"}', values: 1x30}
      - {series: 'ragfs_cache_retry_pending{job="ragfs", instance="b"}', values: 7x19 0x9}
      - {series: 'ragfs_cache_provider_up{job="ragfs", instance="b", provider="redis"}', values: 0x30}
    alert_rule_test:
      - {alertname: RagfsInvalidationBacklog, eval_time: 14m}
      - alertname: RagfsInvalidationBacklog
        eval_time: 16m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, severity: warning}
            exp_annotations:
              summary: The cache provider of a does not confirm deletes.
              description: Reads stay correct, but more of them miss. Check the provider's permissions and load.
      - {alertname: RagfsInvalidationBacklog, eval_time: 21m}

  - interval: 1m
    input_series:
      - series: 'ragfs_cache_provider_errors_total{job="ragfs", instance="a", provider="redis", kind="full"}'
        values: 0+5x15 75x9
      - series: 'ragfs_cache_provider_errors_total{job="ragfs", instance="b", provider="embedded", kind="full"}'
        values: 0+5x25
    alert_rule_test:
      - {alertname: RagfsRedisFull, eval_time: 9m}
      - alertname: RagfsRedisFull
        eval_time: 13m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, provider: redis, kind: full, severity: warning}
            exp_annotations:
              summary: The Redis server of a is full and rejects new entries.
              description: >-
                Reads stay correct, but more of them miss. Raise maxmemory, or see the runbook for its policy.
      - {alertname: RagfsRedisFull, eval_time: 23m}

  - interval: 1m
    input_series:
      - {series: 'ragfs_http_responses_total{job="ragfs", instance="a", class="2xx"}', values: 0+90x30}
      - {series: 'ragfs_http_responses_total{job="ragfs", instance="a", class="5xx"}', values: 0+10x15 150x15}
      - {series: 'ragfs_http_responses_total{job="ragfs", instance="b", class="2xx"}', values: 0+50x30}
      - {series: 'ragfs_http_responses_total{job="ragfs", instance="b", class="4xx"}', values: 0+49x30}
      - {series: 'ragfs_http_responses_total{job="ragfs", instance="b", class="5xx"}', values: 0+1x30}
    alert_rule_test:
      - {alertname: RagfsHttpErrors, eval_time: 4m}
      - alertname: RagfsHttpErrors
        eval_time: 12m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, severity: critical}
            exp_annotations:
              summary: a answers 10% of its requests with 5xx.
              description: The log lines with action=request_failed show the causes.
      - {alertname: RagfsHttpErrors, eval_time: 25m}

  - interval: 1m
    input_series:
      - {series: 'ragfs_http_overloaded_total{job="ragfs", instance="a"}', values: 0+5x7 35x25}
      - {series: 'ragfs_http_connections_rejected_total{job="ragfs", instance="a"}', values: 0x7 5+5x7 40x15}
      - {series: 'ragfs_http_overloaded_total{job="ragfs", instance="b"}', values: 0x9 50x20}
      - {series: 'ragfs_http_connections_rejected_total{job="ragfs", instance="b"}', values: 0x30}
    alert_rule_test:
      - {alertname: RagfsHttpOverloaded, eval_time: 9m}
      - alertname: RagfsHttpOverloaded
        eval_time: 14m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, severity: warning}
            exp_annotations:
              summary: a rejects requests or connections because it is overloaded.
              description: Check the latency of the backends, or raise server.worker_threads or server.max_connections.
      - {alertname: RagfsHttpOverloaded, eval_time: 25m}

  - interval: 1m
    input_series:
      - {series: 'ragfs_build_info{job="ragfs", instance="a"}', values: 1x60}
      - {series: 'process_open_fds{job="ragfs", instance="a"}', values: 900x9 100x9}
      - {series: 'process_max_fds{job="ragfs", instance="a"}', values: 1000x20}
      - {series: 'process_open_fds{job="node", instance="b"}', values: 900x20}
      - {series: 'process_max_fds{job="node", instance="b"}', values: 1000x20}
    alert_rule_test:
      - {alertname: RagfsFileDescriptorsLow, eval_time: 4m}
      - alertname: RagfsFileDescriptorsLow
        eval_time: 6m
        exp_alerts:
          - exp_labels: {job: ragfs, instance: a, severity: warning}
            exp_annotations:
              summary: a uses 90% of its file descriptors.
              description: Raise the limit (LimitNOFILE, ulimit -n), or lower server.max_connections.
      - {alertname: RagfsFileDescriptorsLow, eval_time: 11m}

  - interval: 1m
    input_series:
      - {series: 'ragfs_multiwrite_failing{instance="a", mount="/m", backend="b"}', values: 1x14 0x20}
      - {series: 'ragfs_multiwrite_lag_seconds{instance="a", mount="/m", backend="b"}', values: 0+60x24 1x10}
    alert_rule_test:
      - {alertname: RagfsBackupFailing, eval_time: 4m}
      - alertname: RagfsBackupFailing
        eval_time: 6m
        exp_alerts:
          - exp_labels: {instance: a, mount: /m, backend: b, severity: warning}
            exp_annotations:
              summary: a cannot copy /m to the backup b.
              description: Recent changes exist only in the primary. `ragfs doctor` shows the cause.
      - {alertname: RagfsBackupLagging, eval_time: 14m}
      - {alertname: RagfsBackupFailing, eval_time: 16m}
      - alertname: RagfsBackupLagging
        eval_time: 22m
        exp_alerts:
          - exp_labels: {instance: a, mount: /m, backend: b, severity: warning}
            exp_annotations:
              summary: The backup b of /m on a is behind.
              description: Wait for a new backup to fill. Otherwise check the latency of its storage.
      - {alertname: RagfsBackupLagging, eval_time: 26m}
