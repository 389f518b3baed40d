# The module ragfs_python (docs/python.md), and the part of it that knows nothing of Python.
set(Python_FIND_STRATEGY LOCATION)
if(EXISTS /usr/bin/python3 AND NOT DEFINED Python_EXECUTABLE AND NOT RAGFS_WHEEL)
  set(Python_EXECUTABLE /usr/bin/python3)  # the interpreter that the packages' headers belong to
endif()
find_package(Python 3.10 QUIET COMPONENTS Interpreter Development.Module)
set(PYBIND11_FINDPYTHON ON)
find_package(pybind11 CONFIG QUIET)
if(NOT Python_FOUND OR NOT pybind11_FOUND)
  message(STATUS "python: no pybind11 or no headers of Python: the module is not built")
  return()
endif()

add_library(ragfs_python_core STATIC answer.cc client.cc client_batches.cc client_calls.cc client_metrics.cc
            git_snapshots.cc git_store.cc lock_book.cc lock_files.cc lock_hash.cc lock_names.cc metrics_endpoint.cc
            module_log.cc options.cc plugins.cc privacy_matcher.cc)
target_link_libraries(ragfs_python_core PUBLIC ragfs_config ragfs_asio PkgConfig::GIT2)
ragfs_use_profile(ragfs_python_core warm)

pybind11_add_module(ragfs_python MODULE async_locks.cc bind_batches.cc bind_files.cc bind_git.cc bind_listings.cc
                    bind_locks.cc bind_mounts.cc bind_privacy.cc convert.cc direct_read.cc module.cc
                    privacy_extractor.cc privacy_names.cc)
target_link_libraries(ragfs_python PRIVATE ragfs_python_core)

# The wheel (pyproject.toml).
install(TARGETS ragfs_python LIBRARY DESTINATION . COMPONENT python)
