# Loaded by find_package(ragfs). Defines the target ragfs::ragfs.

if(NOT EXISTS "${CMAKE_CURRENT_LIST_DIR}/../../libragfs.so")
  set(ragfs_FOUND FALSE)
  set(ragfs_NOT_FOUND_MESSAGE "RAGFS was installed without libragfs.so. Build all targets, then install again.")
  return()
endif()
include("${CMAKE_CURRENT_LIST_DIR}/ragfsTargets.cmake")
