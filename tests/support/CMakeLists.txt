# Real servers and fault-injecting proxies, shared by the tests and the benchmarks.
add_library(ragfs_test_servers STATIC EXCLUDE_FROM_ALL
            ../plugins/engine_fixture.cc ../plugins/engine_packages.cc ../plugins/mooncake_cluster.cc
            ../plugins/yuanrong_worker.cc ../proxy/fault_proxy.cc ../proxy/http_proxy.cc ../redis/redis_groups.cc
            ../redis/redis_server.cc ../s3/s3_server.cc ../sql/sql_server.cc)
target_link_libraries(ragfs_test_servers PUBLIC ragfs_runtime)
ragfs_use_profile(ragfs_test_servers warm)
