# Every bench_NAME.cc becomes the program bench_NAME; bench/run builds and runs it. New files need no edit here.
find_package(RocksDB REQUIRED)  # its HyperClockCache is the baseline for cache hits
set(CMAKE_UNITY_BUILD OFF)

add_library(ragfs_bench_support STATIC support.cc policies.cc agent_workload.cc)
target_link_libraries(ragfs_bench_support PUBLIC ragfs_base PkgConfig::JSON)
add_library(ragfs_bench_stack STATIC stack.cc)
target_link_libraries(ragfs_bench_stack PUBLIC ragfs_bench_support ragfs_runtime)

file(GLOB sources CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/bench_*.cc)
foreach(source ${sources})
  get_filename_component(name ${source} NAME_WE)
  add_executable(${name} ${source})
  target_link_libraries(${name} PRIVATE ragfs_bench_support)
  if(name STREQUAL "bench_disk_peers") # it needs only the store, which builds faster
    target_link_libraries(${name} PRIVATE ragfs_store PkgConfig::JSON)
  else()
    target_link_libraries(${name} PRIVATE ragfs_bench_stack)
  endif()
endforeach()

target_link_libraries(bench_redis PRIVATE ragfs_providers PkgConfig::HIREDIS)

# bench_http starts the ragfs program.
target_compile_definitions(bench_http PRIVATE RAGFS_PROGRAM="${PROJECT_BINARY_DIR}/ragfs")
add_dependencies(bench_http ragfs)

# bench_hit starts an S3 server.
target_link_libraries(bench_hit PRIVATE ragfs_test_servers RocksDB::rocksdb-shared)

# bench_engines starts real engines, and a program that calls each engine's native client.
target_link_libraries(bench_engines PRIVATE ragfs_test_servers)
add_dependencies(bench_engines ragfs-engine-host)
if(TARGET ragfs_engine_yuanrong)
  add_executable(yuanrong_calls yuanrong_calls.cc)
  target_link_libraries(yuanrong_calls PRIVATE yuanrong_sdk PkgConfig::FMT)
  add_dependencies(bench_engines yuanrong_calls)
endif()
