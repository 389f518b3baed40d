"""Exceptions to the style rules, each with its reason. An exception that is no longer needed fails the test."""

# Raw `new`.
RAW_NEW = {
    "ragfs/clients/s3/session_pool.cc": "never destroyed, because threads may use it while the process exits",
    "ragfs/base/bytes.cc": "one allocation holds the reference count and the bytes; drop_ref() frees it",
    "ragfs/backends/mem/mem_content.cc": "placement new, so that the header and the content share one allocation",
}

# `throw`.
THROWS = {
    "ragfs/base/thread_pool_test.cc": "simulates a task that fails",
    "tests/coherence/exclusive_test.cc": "simulates an allocation failure",
    "tests/s3/s3_server.cc": "fails the test if its server does not start",
    "tests/redis/redis_groups.cc": "a test whose servers do not start fails, whatever it is about",
    "tests/redis/redis_server.cc": "fails the test if its server does not start",
    "tests/plugins/engine_packages.cc": "fails the test if its engine does not start",
    "tests/plugins/mooncake_cluster.cc": "fails the test if its engine does not start",
    "tests/plugins/yuanrong_worker.cc": "fails the test if its engine does not start",
    "tests/sql/sql_server.cc": "fails the test if its server does not start",
    "ragfs/base/bytes.cc": "throws std::bad_alloc, like operator new",
    "ragfs/clients/redis/resp_command.cc": "reports an allocation failure in hiredis as operator new would",
    "ragfs/server/http/connection_test.cc": "simulates an allocation failure",
    "ragfs/server/files/grep_source_test.cc": "simulates a failure to allocate memory or start a thread",
}

# Sleeps that no pause point or condition variable can replace.
SLEEPS = {
    "ragfs/backends/local/rewrite_lock.cc": "the kernel has no timed wait for a file lock",
    "openviking/snapshots/local_git_storage.cc": "the kernel has no timed wait for a file lock",
    "ragfs/backends/local/file_metadata.cc": "waits for the next tick of the kernel's file-time clock",
    "ragfs/encryption/encrypted_file_system.cc": "backoff while another process holds the file's lock",
    "ragfs/encryption/key_record.cc": "backoff while another process holds the guard file's lock",
    "plugins/mooncake/mooncake_engine.cc": "the store sends no notification after an eviction",
    "ragfs/store/memory/spin_lock.cc": "backoff after spinning and yielding",
    "bench/bench_trace.cc": "simulates an agent's think time",
    "bench/bench_miss.cc": "lets new files age, because their change time cannot be set",
    "bench/bench_coalesce.cc": "the baseline: one thread sleeps for the backend's latency",
    "tests/proxy/fault_proxy.cc": "simulates a slow network",
    "tests/proxy/http_proxy.cc": "simulates a slow server",
    "tests/s3/s3_server.cc": "polls the state of another process",
    "tests/redis/redis_server.cc": "polls the state of another process",
    "tests/sql/sql_server.cc": "polls the state of another process",
    "tests/redis/outage_run.cc": "lets the workload run during an outage",
    "tests/contract/redis_contract_test.cc": "keys expire by the server's clock",
    "tests/plugins/fakes/slow_engine.cc": "simulates a slow engine",
    "tests/plugins/engine_fixture.cc": "leases expire by the engine's clock",
    "ragfs/providers/plugin/offload_disk_test.cc": "polls for a file that the monitor's thread creates",
}

# Writing to std::cout or std::cerr outside ragfs/cli.
CONSOLE: dict[str, str] = {}
