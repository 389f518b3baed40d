# Engine plug-ins: libragfs_engine_NAME.so beside the program. They are loaded, never linked.
function(ragfs_engine_plugin name)
  add_library(ragfs_engine_${name} MODULE ${ARGN})
  set_target_properties(ragfs_engine_${name} PROPERTIES LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}
                        CXX_VISIBILITY_PRESET hidden VISIBILITY_INLINES_HIDDEN ON)
  add_dependencies(ragfs-engine-host ragfs_engine_${name}) # whoever needs a host needs something to run in it
endfunction()

ragfs_engine_plugin(example example/example_engine.cc)
install(TARGETS ragfs_engine_example DESTINATION ${RAGFS_PLUGIN_DIR})

# Mooncake: the host on the client of its wheel, beside the program.
configure_file(mooncake/mooncake_host.py ${PROJECT_BINARY_DIR}/mooncake_host.py COPYONLY)
install(FILES mooncake/mooncake_host.py DESTINATION ${RAGFS_PLUGIN_DIR})

# openYuanrong DataSystem: over the SDK in its wheel (tests/requirements.txt), where there is one. YUANRONG_HOME names
# another place that has include/ and lib/.
set(RAGFS_WITH_YUANRONG AUTO CACHE STRING "The plug-in for openYuanrong: ON, OFF, AUTO (where its SDK is)")
file(GLOB yuanrong_places ${PROJECT_SOURCE_DIR}/build/venv/lib/python3*/site-packages/yr/datasystem)
find_path(YUANRONG_HOME include/datasystem/kv_client.h HINTS ENV YUANRONG_HOME PATHS ${yuanrong_places} NO_CACHE
          NO_DEFAULT_PATH)
if(RAGFS_WITH_YUANRONG AND NOT RAGFS_WITH_YUANRONG MATCHES "^(AUTO|auto)$" AND NOT YUANRONG_HOME)
  message(FATAL_ERROR "RAGFS_WITH_YUANRONG=ON: no SDK found. pip install openyuanrong-datasystem==0.8.1, and set "
                      "YUANRONG_HOME to its folder site-packages/yr/datasystem")
endif()
if(YUANRONG_HOME AND RAGFS_WITH_YUANRONG AND NOT RAGFS_SANITIZE STREQUAL "thread") # the SDK does not survive that
  file(STRINGS ${YUANRONG_HOME}/VERSION yuanrong_version LIMIT_COUNT 1)
  ragfs_engine_plugin(yuanrong yuanrong/yuanrong_engine.cc yuanrong/workers.cc)
  target_compile_definitions(ragfs_engine_yuanrong PRIVATE RAGFS_YUANRONG_VERSION="${yuanrong_version}")
  add_library(yuanrong_sdk INTERFACE)
  target_include_directories(yuanrong_sdk SYSTEM INTERFACE ${YUANRONG_HOME}/include)
  # RPATH, not RUNPATH: the SDK's libraries find each other by it too.
  target_link_options(yuanrong_sdk INTERFACE -Wl,--disable-new-dtags)
  target_link_libraries(yuanrong_sdk INTERFACE ${YUANRONG_HOME}/lib/libdatasystem.so)
  target_link_libraries(ragfs_engine_yuanrong PRIVATE yuanrong_sdk)
  # The installation gets a copy of the SDK, because the original may be deleted with the build tree.
  # Both use one RPATH: CMake would pad a separate build RPATH with an empty entry, which means the working directory.
  file(CREATE_LINK ${YUANRONG_HOME} ${PROJECT_BINARY_DIR}/yuanrong SYMBOLIC)
  set_target_properties(ragfs_engine_yuanrong PROPERTIES INSTALL_RPATH $ORIGIN/yuanrong/lib BUILD_WITH_INSTALL_RPATH ON)
  install(TARGETS ragfs_engine_yuanrong DESTINATION ${RAGFS_PLUGIN_DIR})
  install(DIRECTORY ${YUANRONG_HOME}/lib DESTINATION ${RAGFS_PLUGIN_DIR}/yuanrong)
  install(FILES ${YUANRONG_HOME}/VERSION DESTINATION ${RAGFS_PLUGIN_DIR}/yuanrong)
endif()

# Mooncake over a libmooncake_store of the user's own build, whose C interface the wheel does not have.
option(RAGFS_WITH_MOONCAKE "The engine plug-in for Mooncake over libmooncake_store; the wheel needs none" OFF)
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
