# A separate project that uses RAGFS as a library (docs/reference/cpp.md):
#   cmake -S examples -B build/examples -DCMAKE_PREFIX_PATH=PREFIX && cmake --build build/examples
cmake_minimum_required(VERSION 3.25)
project(ragfs_examples LANGUAGES CXX)

if(NOT TARGET ragfs::ragfs)  # a parent project may have added RAGFS with add_subdirectory()
  find_package(ragfs 0.9 REQUIRED)
endif()

add_executable(embed embed.cc)
target_link_libraries(embed PRIVATE ragfs::ragfs)

add_executable(custom_provider custom_provider.cc)
target_link_libraries(custom_provider PRIVATE ragfs::ragfs)

add_executable(custom_backend custom_backend.cc)
target_link_libraries(custom_backend PRIVATE ragfs::ragfs)
