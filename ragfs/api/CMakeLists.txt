# libragfs.so, the library for programs that embed RAGFS (docs/reference/cpp.md). It is linked from the same static
# libraries as the program and exports only the public API, so users need none of our dependencies' headers.
add_library(ragfs_shared SHARED ragfs.cc)
add_library(ragfs::ragfs ALIAS ragfs_shared)
target_link_libraries(ragfs_shared PRIVATE ragfs_runtime)
target_include_directories(ragfs_shared INTERFACE $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/include>
                           $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
target_compile_features(ragfs_shared INTERFACE cxx_std_23)
ragfs_use_profile(ragfs_shared cold)
add_dependencies(ragfs_shared ragfs-engine-host)

set(exports ${CMAKE_CURRENT_SOURCE_DIR}/exports.map)
# Before 1.0, each minor release may change the ABI.
set_target_properties(ragfs_shared PROPERTIES OUTPUT_NAME ragfs EXPORT_NAME ragfs DEFINE_SYMBOL ""
                      VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR}.${PROJECT_VERSION_MINOR}
                      LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR} LINK_DEPENDS ${exports})
# The library is never unloaded, because a thread that waits for a hung disk may outlive close().
target_link_options(ragfs_shared PRIVATE -Wl,--version-script=${exports} -Wl,-z,nodelete)
