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
pybind11_add_module(ragfs_python MODULE async_locks.cc bind_batches.cc bind_borrowing.cc bind_files.cc
                    bind_listings.cc bind_requests.cc
                    bind_locks.cc bind_mounts.cc bind_position.cc bind_snapshots.cc bind_tree.cc convert.cc
                    module.cc snapshot_objects.cc snapshot_scan.cc tree_reports.cc)
set_target_properties(ragfs_python PROPERTIES OUTPUT_NAME _native
                      LIBRARY_OUTPUT_DIRECTORY ${CMAKE_CURRENT_BINARY_DIR}/ragfs_python)
target_link_libraries(ragfs_python PRIVATE ragfs_openviking_client PkgConfig::OPENSSL PkgConfig::ZLIB)
# The module exports no symbol of our libraries, so their calls are direct, and the import has fewer to resolve.
target_link_options(ragfs_python PRIVATE -Wl,--exclude-libs,ALL)

# The packages are copied next to the extension, so that they can be imported from the build directory.
foreach(package ragfs_python ragfs_asyncio ragfs_fsspec)
  file(GLOB files CONFIGURE_DEPENDS RELATIVE ${CMAKE_CURRENT_SOURCE_DIR}
       ${package}/*.py ${package}/*.pyi ${package}/py.typed)
  foreach(file ${files})
    if(file MATCHES "/_version.py$")
      configure_file(${file} ${file} @ONLY)
    else()
      configure_file(${file} ${file} COPYONLY)
    endif()
    install(FILES ${CMAKE_CURRENT_BINARY_DIR}/${file} DESTINATION ${package} COMPONENT python EXCLUDE_FROM_ALL)
  endforeach()
endforeach()

# In the build directory, this metadata stands in for the entry points of the wheel.
file(CONFIGURE OUTPUT ragfs_fsspec.dist-info/METADATA CONTENT "Name: ragfs-fsspec\nVersion: ${PROJECT_VERSION}\n")
file(CONFIGURE OUTPUT ragfs_fsspec.dist-info/entry_points.txt CONTENT [=[
[fsspec.specs]
ragfs = ragfs_fsspec:RagfsFileSystem
[universal_pathlib.implementations]
ragfs = ragfs_fsspec.upath:RagfsPath
]=])

# The wheel (pyproject.toml).
install(TARGETS ragfs_python LIBRARY DESTINATION ragfs_python COMPONENT python EXCLUDE_FROM_ALL)
if(RAGFS_WHEEL)
  add_dependencies(ragfs_python ragfs ragfs-engine-host)
  install(PROGRAMS $<TARGET_FILE:ragfs> DESTINATION ${SKBUILD_SCRIPTS_DIR} COMPONENT python EXCLUDE_FROM_ALL)
  install(CODE "execute_process(COMMAND \"${CMAKE_STRIP}\" \"${SKBUILD_SCRIPTS_DIR}/ragfs\")" COMPONENT python
          EXCLUDE_FROM_ALL)
endif()
