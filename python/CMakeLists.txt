# The module ragfs_python (docs/python.md), and the part of it that knows nothing of Python.
set(Python_FIND_STRATEGY LOCATION)
if(EXISTS /usr/bin/python3 AND NOT DEFINED Python_EXECUTABLE AND NOT RAGFS_WHEEL)
  set(Python_EXECUTABLE /usr/bin/python3)  # the interpreter that the packages' headers belong to
endif()
find_package(Python 3.10 QUIET COMPONENTS Interpreter Development.Module)
set(PYBIND11_FINDPYTHON ON)
find_package(pybind11 CONFIG QUIET)
if(NOT Python_FOUND OR NOT pybind11_FOUND)
  if(RAGFS_WHEEL OR RAGFS_BUILD_TESTS)
    message(FATAL_ERROR "pybind11 or the Python headers are missing (Debian packages: pybind11-dev, python3-dev)")
  endif()
  message(STATUS "python: no pybind11 or no headers of Python: the module is not built")
  return()
endif()

add_library(ragfs_python_core STATIC answer.cc client.cc client_batches.cc client_calls.cc client_metrics.cc
            git_snapshots.cc git_store.cc ignored_options.cc lock_book.cc lock_file_store.cc lock_files.cc lock_hash.cc
            lock_names.cc lock_request.cc lock_token.cc metrics_endpoint.cc module_log.cc options.cc plugins.cc
            privacy_matcher.cc snapshot_filter.cc)
target_link_libraries(ragfs_python_core PUBLIC ragfs_config)
ragfs_only_with(GIT ragfs_python_core SOURCES git_snapshots.cc git_store.cc DEPS PkgConfig::GIT2)
ragfs_only_with(REDIS ragfs_python_core SOURCES lock_hash.cc)
ragfs_only_with(SERVER ragfs_python_core SOURCES metrics_endpoint.cc DEPS ragfs_asio)
ragfs_use_profile(ragfs_python_core warm)

pybind11_add_module(ragfs_python MODULE async_locks.cc bind_batches.cc bind_files.cc bind_git.cc bind_listings.cc
                    bind_locks.cc bind_mounts.cc bind_privacy.cc convert.cc direct_read.cc module.cc
                    privacy_extractor.cc privacy_names.cc)
target_link_libraries(ragfs_python PRIVATE ragfs_python_core)
ragfs_only_with(GIT ragfs_python SOURCES bind_git.cc)

# The wheel (pyproject.toml).
install(TARGETS ragfs_python LIBRARY DESTINATION . COMPONENT python EXCLUDE_FROM_ALL)
