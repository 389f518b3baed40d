"""Exceptions to the style rules, each with its reason. An exception that is no longer needed fails the test."""

# Raw `new`.
RAW_NEW = {
    "ragfs/base/bytes.cc": "one allocation holds the reference count and the bytes; drop_ref() frees it",
    "ragfs/backends/mem/mem_content.cc": "placement new, so that the header and the content share one allocation",
}

# Searches in the text of a message.
MESSAGE_TEXT = {
    "ragfs/backends/s3/requests/request_group.cc": "removes a secret that the store has echoed",
    "ragfs/base/log.cc": "converts a log line to JSON",
    "ragfs/cli/admin/admin_target.cc": "avoids printing the endpoint twice",
    "ragfs/cli/commands/command_support.cc": "avoids printing the path twice",
    "ragfs/clients/redis/redis_client.cc": "the text is Redis's",
    "ragfs/clients/redis/value_limit.cc": "the text is Redis's",
    "ragfs/clients/sql/postgres_connection.cc": "libpq has no code for a failed connection",
    "ragfs/config/json_document.cc": "shortens the JSON parser's message",
    "ragfs/fs/mount_table.cc": "rewords a path within a mount as the full path",
    "ragfs/providers/plugin/host_channel.cc": "avoids logging a line twice",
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
    "ragfs/coordination/log_view.cc": "throws std::bad_alloc, like operator new",
    "ragfs/coordination/ring_log.cc": "throws std::bad_alloc, like operator new",
    "ragfs/store/disk/aligned_buffer.cc": "throws std::bad_alloc, like operator new",
    "ragfs/base/thread.cc": "adds the name and the remedy to the exception of std::thread",
    "ragfs/clients/redis/resp_command.cc": "reports an allocation failure in hiredis as operator new would",
    "ragfs/server/http/connection_test.cc": "simulates an allocation failure",
    "ragfs/server/files/grep_source_test.cc": "simulates a failure to allocate memory or start a thread",
}

# Sleeps that no pause point or condition variable can replace.
SLEEPS = {
    "ragfs/base/sleep.h": "defines the sleeps",
    "openviking/client/client_reader.cc": "waits until a write would get a later modification time",
    "plugins/host/main.cc": "backoff after a failed poll()",
    "ragfs/backends/local/deferred_closer.cc": "collects the files of a burst without being woken for each",
    "ragfs/backends/local/directory_editor.cc": "nothing reports the last close of a removed file",
    "ragfs/backends/local/entry_lock.cc": "the kernel has no timed wait for a file lock",
    "ragfs/backends/local/name_lock.cc": "the kernel has no timed wait for a file lock",
    "ragfs/backends/local/non_local_reader.cc": "backoff while another host changes the file",
    "ragfs/backends/s3/listing/late_listings.cc": "polls until the store lists new objects",
    "ragfs/cache/coherence/mutation.cc": "waits until a late request can no longer be applied",
    "ragfs/cli/commands/tour.cc": "polls until all directories are watched",
    "ragfs/clients/s3/credential_process.cc": "polls for the exit of a child process",
    "ragfs/clients/sql/sqlite_connection.cc": "backoff while the database is locked",
    "ragfs/coordination/epoch/record_log_source.cc": "waits until the epoch leases of other processes have ended",
    "ragfs/coordination/intent_lock.cc": "polls the log for the commit of another process",
    "ragfs/coordination/mutation_announcer.cc": "waits until leases have ended; backoff while the log is down",
    "ragfs/coordination/ring_file.cc": "backoff after yielding",
    "ragfs/fuse/resolver.cc": "polls for the rest of an append that the kernel has split",
    "ragfs/fuse/retry.h": "backoff while the storage fails",
    "ragfs/fuse/write_back.cc": "pause between rounds of uploads",
    "ragfs/locks/manager/adoption.cc": "polls the lock of another process",
    "ragfs/locks/manager/lock_file_io.cc": "backoff after a lost race for a lock file",
    "ragfs/server/http/handshakes.cc": "nothing reports the end of the last TCP handshake",
    "ragfs/cli/doctor/storage_trials.cc": "backoff after a busy compare-and-swap",
    "ragfs/mirror/name_checker.cc": "no event tells when the kernel drops a cached lookup",
    "ragfs/mirror/promotion.cc": "waits until the lease of another process has ended",
    "ragfs/mirror/reconciler.cc": "pause before missing files are checked again",
    "ragfs/mirror/record_file.cc": "backoff after a lost compare-and-swap",
    "ragfs/runtime/databases/database_file.cc": "the kernel has no timed wait for a file lock",
    "ragfs/runtime/sole_writer_lock.cc": "polls the lock of another process",
    "ragfs/providers/plugin/host_session.cc": "polls for the exit of the host and of its last reader",
    "ragfs/runtime/caching/cache_manager.cc": "waits until a late request can no longer be applied",
    "ragfs/server/files/etag.cc": "waits for the next tick of the kernel's file-time clock",
    "ragfs/server/files/file_writes.cc": "backoff after a lost race for a file",
    "ragfs/store/disk/disk_reader.cc": "polls for abandoned reads at shutdown",
    "ragfs/base/fork_guard_test.cc": "lets fork() begin to wait",
    "ragfs/base/thread_pool_test.cc": "passes virtual time",
    "ragfs/cache/prefetch/prefetch_executor_test.cc": "waits for a tick of the monitor",
    "ragfs/fs/search/parallel_search_test.cc": "waits for an interrupt",
    "ragfs/store/disk/disk_fence_test.cc": "counts the wakeups of an idle thread",
    "tests/coherence/node_scenarios_test.cc": "lets leases end",
    "tests/locks/lock_simulation_test.cc": "passes virtual time",
    "tests/locks/simulated_bucket.h": "passes virtual time",
    "tests/locks/simulated_process.h": "passes virtual time",
    "tests/support/eventually.h": "polls a condition",
    "tests/support/simulated_tree.h": "passes virtual time",
    "tools/stress/faulty_provider.cc": "simulates a slow provider",
    "tools/stress/jitter.cc": "varies the order of threads",
    "tools/stress/watched_file_system.cc": "simulates a slow backend",
    "tools/stress/writer_process.cc": "polls the state of another process",
    "ragfs/backends/local/rewrite_lock.cc": "the kernel has no timed wait for a file lock",
    "ragfs/backends/local/file_metadata.cc": "waits for the next tick of the kernel's file-time clock",
    "ragfs/encryption/encrypted_file_system.cc": "backoff while another process holds the file's lock",
    "ragfs/encryption/key_record.cc": "backoff while another process holds the guard file's lock",
    "plugins/mooncake/mooncake_engine.cc": "the store sends no notification after an eviction",
    "ragfs/store/memory/spin_lock.cc": "backoff after spinning and yielding",
    "bench/bench_trace.cc": "simulates an agent's think time",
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

# Python code that changes the search path of modules.
SEARCH_PATH = {
    "bench/calls_sites.py": "imports the downloaded package of OpenViking, and then selects a module",
    "tests/harness/stand_in.py": "selects our module or upstream's in a running process",
    "tests/python/drop_in.py": "its server runs without PYTHONPATH, as an installed one does",
    "tests/python/exceptions_worker.py": "imports the downloaded package of OpenViking",
}

# Python code that writes configurations as YAML text.
YAML_TEXT = {
    "tests/safety/secrets_test.py": "checks the messages about invalid text",
    "tests/safety/unused_settings_test.py": "checks the messages about each key, and the RFC's example",
}
