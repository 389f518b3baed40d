cmake_minimum_required(VERSION 3.25)
set(CMAKE_UNITY_BUILD_BATCH_SIZE 0 CACHE STRING "Sources that a unity build compiles together; 0 for a whole library")
project(ragfs VERSION 0.9.0 LANGUAGES CXX)

option(RAGFS_TEST_HOOKS "Named pause points and rule switches (never in a release build)" OFF)
option(RAGFS_BUILD_TESTS "Build the tests" OFF)
option(RAGFS_BUILD_BENCH "Build the benchmarks" OFF)
option(RAGFS_BUILD_FUZZERS "Build the libFuzzer targets (clang only)" OFF)
set(RAGFS_SANITIZE "" CACHE STRING "Value for -fsanitize=, such as address,undefined or thread")
if(PROJECT_IS_TOP_LEVEL AND NOT CMAKE_BUILD_TYPE)
  set(CMAKE_BUILD_TYPE Release CACHE STRING "Build type" FORCE)
endif()

if(RAGFS_WHEEL)  # pip sets no limit, and Ninja's default can exhaust the memory
  execute_process(COMMAND bash ${PROJECT_SOURCE_DIR}/scripts/build_jobs.sh OUTPUT_VARIABLE jobs
                  OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
  set_property(GLOBAL APPEND PROPERTY JOB_POOLS compile=${jobs})
  set(CMAKE_JOB_POOL_COMPILE compile)
endif()

include(GNUInstallDirs)
set(RAGFS_PLUGIN_DIR ${CMAKE_INSTALL_LIBDIR}/ragfs)

include(cmake/CompilerFlags.cmake)
include(cmake/Dependencies.cmake)
include(cmake/Targets.cmake)
include(cmake/ReleaseLibraries.cmake)

if(RAGFS_WHEEL)
  ragfs_import_release_libraries()
  if(TARGET ragfs)
    add_subdirectory(plugins)
    add_subdirectory(python)
    return()
  endif()
endif()

# A library depends only on those above it. ARCHITECTURE.md has the map; tests/tidy checks the #includes.
# Libraries are few and large, because each one spends several seconds on the same standard templates.
ragfs_library(base ragfs/base PROFILE hot
              DEPS PkgConfig::FMT PkgConfig::JSON PkgConfig::SPDLOG PkgConfig::XXHASH Threads::Threads)
# This library uses only a macro of ICU, so it does not link with it.
target_include_directories(ragfs_base SYSTEM PRIVATE $<TARGET_PROPERTY:PkgConfig::ICU,INTERFACE_INCLUDE_DIRECTORIES>)
ragfs_library(fs "ragfs/fs;ragfs/fs/search" PROFILE hot DEPS ragfs_base ragfs_re2 PkgConfig::ICU PkgConfig::OPENSSL)
ragfs_library(json ragfs/json DEPS ragfs_fs PkgConfig::JSON)
ragfs_library(encryption ragfs/encryption DEPS ragfs_fs)

ragfs_library(kv_clients "ragfs/clients/dynamic;ragfs/clients/redis" DEPS ragfs_base ${CMAKE_DL_LIBS})
ragfs_only_with(REDIS ragfs_kv_clients SOURCES ragfs/clients/redis/*.cc DEPS PkgConfig::HIREDIS PkgConfig::OPENSSL)
# Every build parses the redis section.
set_property(SOURCE ragfs/clients/redis/redis_config.cc PROPERTY HEADER_FILE_ONLY OFF)

ragfs_library(locks "ragfs/locks;ragfs/locks/*" PROFILE hot DEPS ragfs_fs)
ragfs_only_with(REDIS ragfs_locks SOURCES ragfs/locks/redis/*.cc DEPS ragfs_kv_clients)
ragfs_library(coordination "ragfs/coordination;ragfs/coordination/*" PROFILE hot DEPS ragfs_fs)
ragfs_only_with(REDIS ragfs_coordination SOURCES ragfs/coordination/redis/*.cc DEPS ragfs_kv_clients)

ragfs_library(backends "ragfs/backends/kv;ragfs/backends/local;ragfs/backends/mem" PROFILE hot DEPS ragfs_fs)
ragfs_library(databases "ragfs/clients/sql;ragfs/backends/sql;ragfs/backends/queue" DEPS ragfs_json PkgConfig::SQLITE)
ragfs_only_with(POSTGRES ragfs_databases SOURCES ragfs/clients/sql/postgres_connection.cc DEPS PkgConfig::POSTGRES)
ragfs_only_with(MARIADB ragfs_databases SOURCES ragfs/clients/sql/mariadb_connection.cc DEPS PkgConfig::MARIADB)
ragfs_only_with(REDIS ragfs_databases DEPS ragfs_kv_clients
                SOURCES ragfs/backends/queue/redis_queue_store.cc ragfs/backends/queue/library_commands.cc)
ragfs_library(s3 "ragfs/clients/s3;ragfs/backends/s3;ragfs/backends/s3/*" FEATURE S3
              DEPS ragfs_coordination ragfs_json ragfs_locks PkgConfig::S3)

ragfs_library(cache "ragfs/cache;ragfs/cache/*" PROFILE hot DEPS ragfs_coordination ragfs_locks)
ragfs_library(mirror ragfs/mirror DEPS ragfs_encryption ragfs_backends ragfs_json)
ragfs_library(store ragfs/store/* PROFILE hot DEPS ragfs_base)
ragfs_only_with(URING ragfs_store DEPS PkgConfig::URING)

ragfs_library(plugin_host plugins/host DEPS ragfs_base PkgConfig::ZLIB ${CMAKE_DL_LIBS})
ragfs_library(providers ragfs/providers/* PROFILE hot DEPS ragfs_cache ragfs_kv_clients ragfs_plugin_host ragfs_store)
ragfs_only_with(REDIS ragfs_providers SOURCES ragfs/providers/redis/*.cc)

ragfs_library(config ragfs/config PROFILE cold DEPS ragfs_json ragfs_kv_clients PkgConfig::YAML)
ragfs_library(runtime "ragfs/backends/serverinfo;ragfs/runtime;ragfs/runtime/*"
              DEPS ragfs_config ragfs_databases ragfs_s3 ragfs_mirror ragfs_encryption ragfs_backends ragfs_providers
                   PkgConfig::PROMETHEUS)
ragfs_embed_text(ragfs_runtime docs/reference/metrics.md ragfs/runtime/metrics/metrics_page.h ragfs::metrics_reference)
ragfs_library(server "ragfs/server;ragfs/server/*" FEATURE SERVER DEPS ragfs_runtime ragfs_asio)
if(RAGFS_HAVE_SERVER)
  ragfs_embed_text(ragfs_server ragfs/server/openapi.yaml ragfs/server/dispatch/openapi.h ragfs::server::openapi_yaml)
  include(cmake/Console.cmake)
endif()
ragfs_library(cli "ragfs/cli;ragfs/cli/*" PROFILE cold DEPS ragfs_runtime PkgConfig::CLI11)
ragfs_embed_text(ragfs_cli deploy/alerts.yml ragfs/cli/commands/monitoring.h ragfs::cli::alert_rules_yaml)
ragfs_embed_text(ragfs_cli deploy/dashboard.json ragfs/cli/commands/monitoring.h ragfs::cli::dashboard_json)
ragfs_only_with(SERVER ragfs_cli SOURCES ragfs/cli/commands/serve.cc ragfs/cli/admin/server_client.cc
                DEPS ragfs_server PkgConfig::CURL)
# This small library follows its user, because Ninja compiles in this order, and cli would run alone at the end.
ragfs_library(fuse ragfs/fuse FEATURE FUSE DEPS ragfs_runtime PkgConfig::FUSE)
ragfs_only_with(FUSE ragfs_cli SOURCES ragfs/cli/mount/mount.cc DEPS ragfs_fuse)

add_executable(ragfs ragfs/cli/main.cc)
target_link_libraries(ragfs PRIVATE ragfs_cli)
ragfs_use_profile(ragfs warm)

ragfs_library(test_hooks tests/support/hooks PROFILE hot DEPS ragfs_base)
ragfs_library(scripted_provider tests/support/scripted DEPS ragfs_cache)
ragfs_library(stress tools/stress PROFILE hot
              DEPS ragfs_backends ragfs_databases ragfs_providers ragfs_scripted_provider ragfs_test_hooks)
add_executable(ragfs-stress EXCLUDE_FROM_ALL tools/stress/main.cc)
target_link_libraries(ragfs-stress PRIVATE ragfs_stress ragfs_cli)
ragfs_use_profile(ragfs-stress cold)

add_subdirectory(ragfs/api api)  # in the build tree, "ragfs" is the program
add_subdirectory(plugins)
add_subdirectory(openviking)
add_subdirectory(python)
ragfs_export_libraries()
include(cmake/Install.cmake)
if(PROJECT_IS_TOP_LEVEL AND RAGFS_HAVE_SERVER)
  include(cmake/Package.cmake)
endif()
if(RAGFS_BUILD_TESTS OR RAGFS_BUILD_BENCH)
  add_subdirectory(tests/support)
endif()
if(RAGFS_BUILD_TESTS)
  enable_testing()
  add_subdirectory(tests)
endif()
if(RAGFS_BUILD_FUZZERS)
  add_subdirectory(tests/fuzz)
endif()
if(RAGFS_BUILD_BENCH)
  add_subdirectory(bench)
endif()
