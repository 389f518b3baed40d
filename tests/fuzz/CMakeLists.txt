# Every NAME_fuzz.cc here becomes the libFuzzer program build/clang/fuzz/NAME_fuzz (preset clang).
file(GLOB fuzzers CONFIGURE_DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/*_fuzz.cc)
foreach(source ${fuzzers})
  get_filename_component(name ${source} NAME_WE)
  add_executable(${name} ${source})
  target_link_libraries(${name} PRIVATE ragfs_runtime ragfs_plugin_host ragfs_providers_redis
                        ragfs_store_disk ragfs_cache ragfs_encryption ragfs_fs ragfs_base
                        $<TARGET_NAME_IF_EXISTS:ragfs_server>)
  target_link_options(${name} PRIVATE -fsanitize=fuzzer)
  set_target_properties(${name} PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/fuzz)
endforeach()
target_link_libraries(git_object_fuzz PRIVATE ragfs_openviking_client PkgConfig::ZLIB)
