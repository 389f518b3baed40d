# The module ragfs_python (docs/guides/openviking.md).
set(Python_FIND_STRATEGY LOCATION)
if(EXISTS /usr/bin/python3 AND NOT DEFINED Python_EXECUTABLE AND NOT RAGFS_WHEEL)
  set(Python_EXECUTABLE /usr/bin/python3)  # the interpreter that the packages' headers belong to
endif()
find_package(Python 3.10 QUIET COMPONENTS Interpreter Development.Module)
set(PYBIND11_FINDPYTHON ON)
find_package(pybind11 CONFIG QUIET)
if(NOT Python_FOUND OR NOT pybind11_FOUND)
  if(RAGFS_WHEEL OR (RAGFS_BUILD_TESTS AND NOT CMAKE_CROSSCOMPILING))
    message(FATAL_ERROR "pybind11 or the Python headers are missing (Debian packages: pybind11-dev, python3-dev)")
  endif()
  message(STATUS "Not building the Python module: pybind11 or the Python headers are missing")
  return()
endif()

set(CMAKE_INTERPROCEDURAL_OPTIMIZATION OFF)  # pybind11 would turn it on
pybind11_add_module(ragfs_python MODULE async_locks.cc bind_batches.cc bind_files.cc bind_git.cc bind_listings.cc
                    bind_locks.cc bind_mounts.cc bind_privacy.cc bind_tree.cc convert.cc module.cc version_check.cc)
ragfs_embed_text(ragfs_python python/version_check.py python/version_check.h ragfs::python::version_check_source)
# The privacy rules must classify characters as Python's `re` does, so they use the interpreter's Unicode tables.
ragfs_library(openviking_privacy openviking/privacy DEPS ragfs_base Python::Module)
target_link_libraries(ragfs_python PRIVATE ragfs_openviking_client ragfs_openviking_privacy)
# The module exports no symbol of our libraries, so their calls are direct, and the import has fewer to resolve.
target_link_options(ragfs_python PRIVATE -Wl,--exclude-libs,ALL)
ragfs_only_with(GIT ragfs_python SOURCES bind_git.cc)

# The package ragfs_asyncio is copied next to the module, so that both can be imported from the build directory.
foreach(file __init__.py _inline.py _queues.py openviking.py py.typed)
  configure_file(ragfs_asyncio/${file} ragfs_asyncio/${file} COPYONLY)
  install(FILES ragfs_asyncio/${file} DESTINATION ragfs_asyncio COMPONENT python EXCLUDE_FROM_ALL)
endforeach()

# So is ragfs_fsspec. In the build directory, this metadata stands in for the entry points of the wheel.
foreach(file __init__.py _bulk.py _file_system.py _files.py _trees.py py.typed upath.py)
  configure_file(ragfs_fsspec/${file} ragfs_fsspec/${file} COPYONLY)
  install(FILES ragfs_fsspec/${file} DESTINATION ragfs_fsspec COMPONENT python EXCLUDE_FROM_ALL)
endforeach()
file(CONFIGURE OUTPUT ragfs_fsspec.dist-info/METADATA CONTENT "Name: ragfs-fsspec\nVersion: ${PROJECT_VERSION}\n")
file(CONFIGURE OUTPUT ragfs_fsspec.dist-info/entry_points.txt CONTENT [=[
[fsspec.specs]
ragfs = ragfs_fsspec:RagfsFileSystem
[universal_pathlib.implementations]
ragfs = ragfs_fsspec.upath:RagfsPath
]=])

# The wheel (pyproject.toml).
install(TARGETS ragfs_python LIBRARY DESTINATION . COMPONENT python EXCLUDE_FROM_ALL)
if(RAGFS_WHEEL)
  add_dependencies(ragfs_python ragfs ragfs-engine-host)
  install(PROGRAMS $<TARGET_FILE:ragfs> DESTINATION ${SKBUILD_SCRIPTS_DIR} COMPONENT python EXCLUDE_FROM_ALL)
  install(CODE "execute_process(COMMAND \"${CMAKE_STRIP}\" \"${SKBUILD_SCRIPTS_DIR}/ragfs\")" COMPONENT python
          EXCLUDE_FROM_ALL)
endif()
