# Finds the third-party libraries and decides which optional features are built (docs/getting-started/install.md).
# Sets RAGFS_HAVE_<FEATURE> for each feature and generates ragfs/build_config.h.

find_package(Threads REQUIRED)
find_package(PkgConfig REQUIRED)

# Looks for a required library. All missing libraries are reported together below.
macro(ragfs_require prefix module debian_package)
  pkg_check_modules(${prefix} QUIET IMPORTED_TARGET ${module})
  if(NOT ${prefix}_FOUND)
    string(APPEND missing_libraries "\n  ${module} (Debian package: ${debian_package})")
  endif()
endmacro()

set(missing_libraries "")
ragfs_require(CLI11 CLI11 libcli11-dev)
ragfs_require(FMT fmt>=9 libfmt-dev)
ragfs_require(ICU icu-uc>=70 libicu-dev)
ragfs_require(JSON nlohmann_json nlohmann-json3-dev)
ragfs_require(OPENSSL openssl>=3 libssl-dev)
ragfs_require(PROMETHEUS prometheus-cpp-core>=1.0 prometheus-cpp-dev)
ragfs_require(SPDLOG spdlog>=1.10 libspdlog-dev)
ragfs_require(SQLITE sqlite3 libsqlite3-dev)
ragfs_require(XXHASH libxxhash libxxhash-dev)
ragfs_require(YAML yaml-cpp libyaml-cpp-dev)
ragfs_require(ZLIB zlib zlib1g-dev)
if(RAGFS_BUILD_TESTS)
  ragfs_require(GMOCK gmock libgmock-dev)
endif()
# Not through pkg-config, which takes half a minute to resolve RE2's dependencies on Debian 13.
find_path(RE2_INCLUDE_DIR re2/re2.h)
find_library(RE2_LIBRARY re2)
if(NOT RE2_INCLUDE_DIR OR NOT RE2_LIBRARY)
  string(APPEND missing_libraries "\n  re2 (Debian package: libre2-dev)")
endif()
if(missing_libraries)
  message(FATAL_ERROR "Required libraries are missing. Install them, or add their prefix to CMAKE_PREFIX_PATH:"
                      "${missing_libraries}")
endif()
add_library(ragfs_re2 INTERFACE IMPORTED)
target_include_directories(ragfs_re2 SYSTEM INTERFACE ${RE2_INCLUDE_DIR})
target_link_libraries(ragfs_re2 INTERFACE ${RE2_LIBRARY})

# Defines the option RAGFS_WITH_<feature>. AUTO builds the feature if `found` is true; ON fails if it is not.
function(ragfs_optional_feature feature found description)
  set(option RAGFS_WITH_${feature})
  set(${option} AUTO CACHE STRING "${description}: ON, OFF or AUTO")
  set_property(CACHE ${option} PROPERTY STRINGS AUTO ON OFF)
  string(TOUPPER "${${option}}" value)
  if(NOT value MATCHES "^(AUTO|ON|OFF|TRUE|FALSE|YES|NO|1|0)$")
    message(FATAL_ERROR "${option} must be ON, OFF or AUTO, not '${${option}}'")
  endif()
  set(have 0)
  if(value AND found)
    set(have 1)
  elseif(value AND NOT value STREQUAL "AUTO")
    message(SEND_ERROR "${option} is on, but a library is missing: ${description}")
  elseif((RAGFS_BUILD_TESTS AND NOT CMAKE_CROSSCOMPILING) OR RAGFS_BUILD_BENCH)  # the preset arm64 needs no feature
    message(SEND_ERROR "The tests and benchmarks need every feature, but ${option} is off or its library is missing: "
                       "${description}")
  elseif(value)
    message(NOTICE "Building without: ${description}")
  endif()
  set(RAGFS_HAVE_${feature} ${have} PARENT_SCOPE)
endfunction()

pkg_check_modules(HIREDIS QUIET IMPORTED_TARGET hiredis>=0.14)
if(HIREDIS_FOUND)
  # hiredis.pc defines _FILE_OFFSET_BITS, which its API does not need and which invalidates the precompiled headers.
  set_property(TARGET PkgConfig::HIREDIS PROPERTY INTERFACE_COMPILE_OPTIONS "")
endif()
pkg_check_modules(S3 QUIET IMPORTED_TARGET libcurl pugixml)
pkg_check_modules(POSTGRES QUIET IMPORTED_TARGET libpq)
pkg_check_modules(MARIADB QUIET IMPORTED_TARGET libmariadb)
pkg_check_modules(URING QUIET IMPORTED_TARGET liburing)
pkg_check_modules(FUSE QUIET IMPORTED_TARGET fuse3>=3.12)
find_package(Boost 1.81 CONFIG QUIET)  # only the headers of Asio and Beast
pkg_check_modules(PROMETHEUS_PULL QUIET IMPORTED_TARGET prometheus-cpp-pull>=1.0)  # the Python module's endpoint
pkg_check_modules(CURL QUIET IMPORTED_TARGET libcurl)  # the command line's client of the server
set(server_found FALSE)
if(Boost_FOUND AND PROMETHEUS_PULL_FOUND AND CURL_FOUND)
  set(server_found TRUE)
endif()

ragfs_optional_feature(REDIS "${HIREDIS_FOUND}" "Redis cache provider, queues and locks (needs libhiredis-dev)")
ragfs_optional_feature(S3 "${S3_FOUND}" "S3 backend (needs libcurl4-openssl-dev and libpugixml-dev)")
ragfs_optional_feature(POSTGRES "${POSTGRES_FOUND}" "PostgreSQL backend (needs libpq-dev)")
ragfs_optional_feature(MARIADB "${MARIADB_FOUND}" "MariaDB backend (needs libmariadb-dev)")
ragfs_optional_feature(URING "${URING_FOUND}" "io_uring for cache disks (needs liburing-dev)")
ragfs_optional_feature(SERVER ${server_found} "HTTP server (needs Boost 1.81+, prometheus-cpp-pull and libcurl)")
ragfs_optional_feature(FUSE "${FUSE_FOUND}" "ragfs mount (needs libfuse3-dev)")

configure_file(${CMAKE_CURRENT_LIST_DIR}/build_config.h.in ${PROJECT_BINARY_DIR}/generated/ragfs/build_config.h)

if(RAGFS_HAVE_SERVER)
  add_library(ragfs_asio INTERFACE IMPORTED)
  target_link_libraries(ragfs_asio INTERFACE Boost::headers)
  target_compile_definitions(ragfs_asio INTERFACE BOOST_ERROR_CODE_HEADER_ONLY BOOST_ASIO_NO_DEPRECATED)
  # ThreadSanitizer does not model Asio's fences. The same data is also guarded by mutexes.
  target_compile_options(ragfs_asio INTERFACE $<$<CXX_COMPILER_ID:GNU>:-Wno-tsan>)
endif()
