# The parts of the Python module that do not depend on Python (docs/guides/openviking.md).
ragfs_library(openviking_client "openviking/client;openviking/snapshots" DEPS ragfs_runtime)
file(GLOB snapshot_sources snapshots/*.cc)
ragfs_only_with(GIT ragfs_openviking_client SOURCES ${snapshot_sources} DEPS PkgConfig::GIT2 PkgConfig::ZLIB)
ragfs_only_with(S3 ragfs_openviking_client SOURCES snapshots/s3_git_storage.cc)
ragfs_only_with(SERVER ragfs_openviking_client SOURCES client/metrics_endpoint.cc DEPS PkgConfig::PROMETHEUS_PULL)

# The cache provider that an unmodified OpenViking loads (docs/guides/provider-library.md). It exports one symbol.
add_library(ragfs_openviking_provider STATIC provider/list_value.cc provider/open_commands.cc
            provider/provider_commands.cc provider/redis_commands.cc)
target_link_libraries(ragfs_openviking_provider PUBLIC ragfs_runtime)
ragfs_only_with(REDIS ragfs_openviking_provider SOURCES provider/redis_commands.cc)
ragfs_use_profile(ragfs_openviking_provider warm)

set(exports ${CMAKE_CURRENT_SOURCE_DIR}/provider/exports.map)
add_library(ragfs_openviking SHARED provider/library.cc)
target_link_libraries(ragfs_openviking PRIVATE ragfs_openviking_provider)
set_target_properties(ragfs_openviking PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}
                      LINK_DEPENDS ${exports})
# -Bsymbolic keeps our symbols apart from the host's. The library is never unloaded, because a thread that waits for
# a hung disk may outlive close().
target_link_options(ragfs_openviking PRIVATE -Wl,--version-script=${exports} -Wl,-Bsymbolic -Wl,-z,nodelete)
