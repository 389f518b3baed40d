# Compiler and linker flags. They are directory properties, so they do not reach a project that embeds this one.

set(CMAKE_CXX_STANDARD 23)
set(CMAKE_CXX_STANDARD_REQUIRED ON)
set(CMAKE_CXX_EXTENSIONS OFF)
set(CMAKE_CXX_SCAN_FOR_MODULES OFF)
include_directories(${PROJECT_SOURCE_DIR}/include ${PROJECT_SOURCE_DIR} ${PROJECT_BINARY_DIR}/generated)

# Programs use -fPIC too, so that they can share precompiled headers with the libraries.
add_compile_options(-fPIC -Wall -Wextra -Wno-missing-field-initializers)
# With -fPIC alone, GCC inlines no function that another library could replace at run time.
add_compile_options($<$<CONFIG:Release>:-fno-semantic-interposition>)
# Keep frame pointers except in Release, where they cost 3 % of the hit throughput.
add_compile_options($<$<NOT:$<CONFIG:Release>>:-fno-omit-frame-pointer>)
if(CMAKE_SYSTEM_PROCESSOR MATCHES "x86_64|AMD64")
  # Without this flag GCC turns a write prefetch into a read prefetch. Older processors ignore the instruction.
  add_compile_options($<$<CONFIG:Release>:-mprfchw>)
endif()

if(CMAKE_CXX_COMPILER_ID STREQUAL "Clang")
  add_compile_options(-Wthread-safety -Wthread-safety-beta)
  add_compile_options(-Wno-deprecated-declarations)  # std::stable_sort in libstdc++ 12 uses a deprecated function
else()
  add_compile_options(-Wno-restrict)  # false positives in std::string (GCC bug 105651)
  add_compile_options(-Wno-subobject-linkage)  # false positives: GCC treats unity sources as headers
  add_compile_options(-Wno-maybe-uninitialized)  # false positives in std::expected, with -Og and with sanitizers
  # Run the compiler's garbage collector only above 1 GiB.
  add_compile_options(--param=ggc-min-heapsize=1048576)
endif()

if(RAGFS_TEST_HOOKS)
  add_compile_definitions(RAGFS_TEST_HOOKS)
endif()
if(RAGFS_SANITIZE)
  add_compile_definitions(RAGFS_SANITIZED)
  add_compile_options(-fsanitize=${RAGFS_SANITIZE} -fno-sanitize-recover=all)
  add_link_options(-fsanitize=${RAGFS_SANITIZE})
endif()
if(RAGFS_BUILD_FUZZERS)
  add_compile_options(-fsanitize=fuzzer-no-link,address,undefined -fno-sanitize-recover=all)
  add_link_options(-fsanitize=address,undefined)
endif()

# ccache needs the sloppiness to accept precompiled headers. CCACHE_DISABLE=1 in the environment turns it off.
# The depend mode compares the bytes of each header. The default mode ignores comments, so it can return a precompiled
# header whose checksums are those of an older text, and GCC then includes a `#pragma once` header a second time.
# The namespace keeps out the entries that builds in the default mode have stored.
find_program(RAGFS_CCACHE ccache NO_CACHE)
if(RAGFS_CCACHE AND PROJECT_IS_TOP_LEVEL AND NOT CMAKE_CXX_COMPILER_LAUNCHER)
  set(CMAKE_CXX_COMPILER_LAUNCHER env CCACHE_SLOPPINESS=pch_defines,time_macros,include_file_mtime,include_file_ctime
      CCACHE_DEPEND=1 CCACHE_NAMESPACE=ragfs CCACHE_BASEDIR=${PROJECT_SOURCE_DIR} ${RAGFS_CCACHE})
  # With relative paths in the commands and in __FILE__, several checkouts share their cached objects.
  add_compile_options(-ffile-prefix-map=${PROJECT_SOURCE_DIR}=.)
  add_compile_options("$<$<CXX_COMPILER_ID:Clang>:SHELL:-Xclang -fno-pch-timestamp>")
endif()

if(RAGFS_BUILD_TESTS)
  find_program(RAGFS_MOLD mold)
  if(RAGFS_MOLD)
    add_link_options(-fuse-ld=mold)
  endif()
endif()
