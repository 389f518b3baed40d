# Functions that define the project's libraries. docs/getting-started/install.md explains how they keep the build
# short.

if(NOT DEFINED CMAKE_UNITY_BUILD)
  set(CMAKE_UNITY_BUILD ON)
endif()

# Nearly every library includes these headers, so a change to one of them rebuilds everything anyway.
# clang does not precompile them, because tests/tidy uses its build to find missing #includes.
if(CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
  set(ragfs_common_headers [["ragfs/base/hash.h"]] [["ragfs/base/sync.h"]] [["ragfs/config.h"]] [["ragfs/file_system.h"]])
endif()

# A profile is an optimization level and a precompiled header built at that level.
# Build types other than Release and Debug keep their own level.
function(ragfs_define_profile name)
  cmake_parse_arguments(ARG "" "" "RELEASE;DEBUG;HEADERS;DEPS" ${ARGN})
  set(target ragfs_profile_${name})
  file(CONFIGURE OUTPUT ${PROJECT_BINARY_DIR}/generated/empty.cc CONTENT "")
  add_library(${target} OBJECT EXCLUDE_FROM_ALL ${PROJECT_BINARY_DIR}/generated/empty.cc)
  target_compile_options(${target} PUBLIC "$<$<CONFIG:Release>:${ARG_RELEASE}>" "$<$<CONFIG:Debug>:${ARG_DEBUG}>")
  if(RAGFS_SANITIZE STREQUAL "address,undefined" AND CMAKE_CXX_COMPILER_ID STREQUAL "GNU")
    # UBSan's checks of every pointer, and ASan's inline code, double the compile time. ASan reports most bad pointers
    # anyway. The hot libraries manage raw memory, so they keep two of those checks.
    target_compile_options(${target} PUBLIC -fno-sanitize=null,object-size,vptr)
    if(NOT name STREQUAL "hot")
      target_compile_options(${target} PUBLIC -fno-sanitize=alignment,pointer-overflow
                             --param=asan-instrumentation-with-call-threshold=0)
    endif()
  endif()
  target_link_libraries(${target} PRIVATE PkgConfig::FMT PkgConfig::XXHASH ${ARG_DEPS})
  target_precompile_headers(${target} PRIVATE
    <algorithm> <array> <atomic> <charconv> <chrono> <condition_variable> <deque> <expected> <filesystem> <fstream>
    <functional> <map> <memory> <mutex> <optional> <set> <shared_mutex> <span> <string> <thread> <unordered_map>
    <vector> <fmt/format.h> ${ragfs_common_headers} ${ARG_HEADERS})
endfunction()

function(ragfs_use_profile target name)
  target_compile_options(${target} PRIVATE $<TARGET_PROPERTY:ragfs_profile_${name},INTERFACE_COMPILE_OPTIONS>)
  target_precompile_headers(${target} REUSE_FROM ragfs_profile_${name})
endfunction()

set(hot_debug_level -O1)
if(RAGFS_SANITIZE MATCHES "address")  # instrumented code takes half as long again to compile with -O1
  set(hot_debug_level -Og)
endif()

# hot: code that every cache hit runs. warm: code that runs for each request. cold: start-up code and commands.
ragfs_define_profile(hot RELEASE -O2 DEBUG ${hot_debug_level})
ragfs_define_profile(warm RELEASE -O2 DEBUG -Og)
ragfs_define_profile(cold RELEASE -Og -DXXH_NO_INLINE_HINTS=1 DEBUG -Og)

# ragfs_library(NAME FOLDERS [PROFILE hot|warm|cold] [FEATURE feature] [DEPS ...])
# Builds ragfs_NAME from the *.cc files in FOLDERS, except tests and main.cc. The default profile is warm.
# If the optional FEATURE is left out, the library is empty and can still be named as a dependency.
function(ragfs_library name folders)
  cmake_parse_arguments(ARG "" "PROFILE;FEATURE" "DEPS" ${ARGN})
  if(ARG_FEATURE AND NOT RAGFS_HAVE_${ARG_FEATURE})
    add_library(ragfs_${name} INTERFACE)
    return()
  endif()
  if(NOT ARG_PROFILE)
    set(ARG_PROFILE warm)
  endif()
  list(TRANSFORM folders REPLACE ".+" "${PROJECT_SOURCE_DIR}/\\0/*.cc")
  file(GLOB sources CONFIGURE_DEPENDS ${folders})
  list(FILTER sources EXCLUDE REGEX "(_test|/main)\\.cc$")
  add_library(ragfs_${name} STATIC EXCLUDE_FROM_ALL ${sources})
  target_include_directories(ragfs_${name} INTERFACE ${PROJECT_SOURCE_DIR}/include ${PROJECT_SOURCE_DIR}
                             ${PROJECT_BINARY_DIR}/generated)
  target_link_libraries(ragfs_${name} PUBLIC ${ARG_DEPS})
  ragfs_use_profile(ragfs_${name} ${ARG_PROFILE})
endfunction()

# ragfs_only_with(FEATURE TARGET [SOURCES ...] [DEPS ...])
# Compiles these SOURCES (names or globs) of TARGET, and links DEPS, only if the optional FEATURE is built.
function(ragfs_only_with feature target)
  cmake_parse_arguments(ARG "" "" "SOURCES;DEPS" ${ARGN})
  if(RAGFS_HAVE_${feature})
    target_link_libraries(${target} PUBLIC ${ARG_DEPS})
  elseif(ARG_SOURCES)
    file(GLOB sources ${ARG_SOURCES})
    set_property(SOURCE ${sources} PROPERTY HEADER_FILE_ONLY ON)
  endif()
endfunction()

# ragfs_embed_text(TARGET FILE HEADER FUNCTION)
# Defines `std::string_view FUNCTION()`, which HEADER declares, to return the contents of FILE.
function(ragfs_embed_text target file header function)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/${file})
  file(READ ${PROJECT_SOURCE_DIR}/${file} text)
  cmake_path(GET file FILENAME name)
  set(source ${PROJECT_BINARY_DIR}/generated/${name}.cc)
  configure_file(${PROJECT_SOURCE_DIR}/cmake/embedded_text.cc.in ${source} @ONLY)
  target_sources(${target} PRIVATE ${source})
endfunction()
