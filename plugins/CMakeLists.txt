# The process in which an engine plugin runs.
add_executable(ragfs-engine-host host/main.cc)
target_link_libraries(ragfs-engine-host PRIVATE ragfs_plugin_host)
set_target_properties(ragfs-engine-host PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})
ragfs_use_profile(ragfs-engine-host warm)

# Engine plugins: libragfs_engine_NAME.so, next to the program. They are loaded with dlopen(), never linked.
function(ragfs_engine_plugin name)
  add_library(ragfs_engine_${name} MODULE ${ARGN})
  set_target_properties(ragfs_engine_${name} PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}
                        CXX_VISIBILITY_PRESET hidden VISIBILITY_INLINES_HIDDEN ON)
  add_dependencies(ragfs-engine-host ragfs_engine_${name})  # building the host also builds the plugins
endfunction()

ragfs_engine_plugin(example example/example_engine.cc)
install(TARGETS ragfs_engine_example DESTINATION ${RAGFS_PLUGIN_DIR})

# The Mooncake host that uses the client from the Python wheel.
foreach(script mooncake_host.py mooncake_adapter.py mooncake_disk.py mooncake_network.py mooncake_purge.py
               mooncake_restart.py mooncake_versions.py)
  configure_file(mooncake/${script} ${PROJECT_BINARY_DIR}/${script} COPYONLY)
  install(FILES mooncake/${script} DESTINATION ${RAGFS_PLUGIN_DIR})
  install(FILES mooncake/${script} DESTINATION ragfs COMPONENT python EXCLUDE_FROM_ALL)
endforeach()

# The openYuanrong plugin needs the SDK from its wheel (tests/requirements.txt). YUANRONG_HOME may name another
# directory that contains include/ and lib/.
set(RAGFS_WITH_YUANRONG AUTO CACHE STRING "The openYuanrong plugin: ON, OFF or AUTO (if its SDK is found)")
file(GLOB yuanrong_places ${PROJECT_SOURCE_DIR}/build/venv/lib/python3*/site-packages/yr/datasystem
     ${PROJECT_SOURCE_DIR}/build/yuanrong/yr/datasystem)
if(RAGFS_WHEEL)  # pip has installed the SDK for this build (pyproject.toml)
  execute_process(COMMAND ${Python_EXECUTABLE} -c "import sys; print(*sys.path, sep=';', end='')" OUTPUT_VARIABLE paths)
  list(TRANSFORM paths APPEND /yr/datasystem)
  list(APPEND yuanrong_places ${paths})
endif()
find_path(YUANRONG_HOME include/datasystem/kv_client.h HINTS ENV YUANRONG_HOME PATHS ${yuanrong_places} NO_CACHE
          NO_DEFAULT_PATH)
if(RAGFS_WITH_YUANRONG AND NOT RAGFS_WITH_YUANRONG MATCHES "^(AUTO|auto)$" AND NOT YUANRONG_HOME)
  message(FATAL_ERROR "RAGFS_WITH_YUANRONG=ON: no SDK found. pip install openyuanrong-datasystem==0.10.1, and set "
                      "YUANRONG_HOME to its folder site-packages/yr/datasystem")
elseif(RAGFS_WHEEL AND RAGFS_WITH_YUANRONG AND NOT YUANRONG_HOME)
  message(WARNING "No openYuanrong SDK was found, so this wheel lacks that provider (docs/guides/engines.md)")
endif()
if(YUANRONG_HOME AND RAGFS_WITH_YUANRONG AND NOT RAGFS_SANITIZE STREQUAL "thread") # the SDK crashes under TSan
  include(yuanrong/Plugin.cmake)
  ragfs_yuanrong_plugin(yuanrong ${YUANRONG_HOME})
  add_library(yuanrong_sdk INTERFACE)
  target_include_directories(yuanrong_sdk SYSTEM INTERFACE ${YUANRONG_HOME}/include)
  # RPATH, not RUNPATH: RPATH also applies when the SDK's libraries load each other.
  target_link_options(yuanrong_sdk INTERFACE -Wl,--disable-new-dtags)
  target_link_libraries(yuanrong_sdk INTERFACE ${YUANRONG_HOME}/lib/libdatasystem.so)
  # The installation gets a copy of the SDK, because the SDK may be deleted with the build tree.
  # Both use one RPATH: CMake would pad a separate build RPATH with an empty entry, which means the working directory.
  file(CREATE_LINK ${YUANRONG_HOME} ${PROJECT_BINARY_DIR}/yuanrong SYMBOLIC)
  set_target_properties(ragfs_engine_yuanrong PROPERTIES INSTALL_RPATH $ORIGIN/yuanrong/lib BUILD_WITH_INSTALL_RPATH ON)
  install(TARGETS ragfs_engine_yuanrong DESTINATION ${RAGFS_PLUGIN_DIR})
  install(DIRECTORY ${YUANRONG_HOME}/lib DESTINATION ${RAGFS_PLUGIN_DIR}/yuanrong)
  install(FILES ${YUANRONG_HOME}/VERSION DESTINATION ${RAGFS_PLUGIN_DIR}/yuanrong)
  # The wheel has no copy of the SDK. RAGFS finds one at run time (ragfs/runtime/setup/engine_configs.cc).
  install(TARGETS ragfs-engine-host DESTINATION ragfs COMPONENT python EXCLUDE_FROM_ALL OPTIONAL)
  ragfs_other_yuanrong_plugins(${YUANRONG_HOME})
endif()

# The native Mooncake plugin needs a libmooncake_store that the user has built. The wheel lacks its C API.
option(RAGFS_WITH_MOONCAKE "The Mooncake plugin for libmooncake_store (not needed with the Python wheel)" OFF)
if(RAGFS_WITH_MOONCAKE)
  find_path(mooncake_include store_c.h NO_CACHE NO_DEFAULT_PATH HINTS ${MOONCAKE_STORE_INCLUDE_DIR}
            $ENV{MOONCAKE_STORE_INCLUDE_DIR} ${MOONCAKE_BUILD_DIR}/../mooncake-store/include
            $ENV{MOONCAKE_BUILD_DIR}/../mooncake-store/include)
  find_library(mooncake_library mooncake_store NO_CACHE NO_DEFAULT_PATH HINTS ${MOONCAKE_STORE_LIB_DIR}
               $ENV{MOONCAKE_STORE_LIB_DIR} ${MOONCAKE_BUILD_DIR}/mooncake-store/src
               $ENV{MOONCAKE_BUILD_DIR}/mooncake-store/src)
  if(NOT mooncake_include OR NOT mooncake_library)
    message(FATAL_ERROR "RAGFS_WITH_MOONCAKE is on, but store_c.h or libmooncake_store was not found. "
                        "Set MOONCAKE_BUILD_DIR, or set RAGFS_WITH_MOONCAKE=OFF.")
  endif()
  ragfs_engine_plugin(mooncake mooncake/mooncake_engine.cc)
  target_include_directories(ragfs_engine_mooncake SYSTEM PRIVATE ${mooncake_include})
  target_link_libraries(ragfs_engine_mooncake PRIVATE ${mooncake_library})
  target_link_options(ragfs_engine_mooncake PRIVATE -Wl,--no-undefined,--disable-new-dtags)
  get_filename_component(mooncake_folder ${mooncake_library} DIRECTORY)
  set_target_properties(ragfs_engine_mooncake PROPERTIES INSTALL_RPATH ${mooncake_folder} BUILD_WITH_INSTALL_RPATH ON)
  install(TARGETS ragfs_engine_mooncake DESTINATION ${RAGFS_PLUGIN_DIR})
endif()
