# The cache that an unmodified OpenViking loads (docs/openviking.md): one library with one symbol.
add_library(ragfs_openviking_core STATIC list_value.cc open_commands.cc provider_commands.cc redis_commands.cc)
target_link_libraries(ragfs_openviking_core PUBLIC ragfs_config)
ragfs_only_with(REDIS ragfs_openviking_core SOURCES redis_commands.cc)
ragfs_use_profile(ragfs_openviking_core warm)

add_library(ragfs_openviking SHARED library.cc)
target_link_libraries(ragfs_openviking PRIVATE ragfs_openviking_core)
set_target_properties(ragfs_openviking PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}
                      LINK_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/exports.map)
# Nothing of ours meets the host's symbols. Never unloaded: a thread that waits for a hung disk may outlive close().
target_link_options(ragfs_openviking PRIVATE -Wl,--version-script=${CMAKE_CURRENT_SOURCE_DIR}/exports.map
                    -Wl,-Bsymbolic -Wl,-z,nodelete)
