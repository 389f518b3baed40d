# Builds the openYuanrong plugin. Each version of the SDK has its own ABI, so the wheel has a plugin for each of these.
# pyproject.toml allows the same versions.
set(yuanrong_supported_versions 0.8.1 0.10.1)

# Builds libragfs_engine_NAME.so with the SDK in `home`. In the wheel, the file's name has the SDK's version.
function(ragfs_yuanrong_plugin name home)
  file(STRINGS ${home}/VERSION version LIMIT_COUNT 1)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${home}/VERSION)
  ragfs_engine_plugin(${name} yuanrong/yuanrong_engine.cc yuanrong/failover_client.cc yuanrong/worker_protocol.cc)
  set(target ragfs_engine_${name})
  target_compile_definitions(${target} PRIVATE RAGFS_YUANRONG_VERSION="${version}")
  target_include_directories(${target} SYSTEM PRIVATE ${home}/include)
  # RPATH, not RUNPATH: RPATH also applies when the SDK's libraries load each other.
  target_link_options(${target} PRIVATE -Wl,--disable-new-dtags)
  target_link_libraries(${target} PRIVATE ${home}/lib/libdatasystem.so)
  set_target_properties(${target} PROPERTIES BUILD_WITH_INSTALL_RPATH ON)
  install(PROGRAMS $<TARGET_FILE:${target}> DESTINATION ragfs RENAME libragfs_engine_yuanrong-${version}.so
          COMPONENT python EXCLUDE_FROM_ALL OPTIONAL)
endfunction()

# Sets `out` to the folder of that version of the SDK, or to "". pip installs only one version of a package for a
# build, so the build of the wheel downloads the others itself.
function(ragfs_find_yuanrong_version version out)
  set(download ${PROJECT_BINARY_DIR}/yuanrong-sdk-${version})
  file(GLOB homes ${PROJECT_SOURCE_DIR}/build/old-engines/lib/python3*/site-packages/yr/datasystem)
  foreach(home ${homes} ${download}/yr/datasystem)
    if(EXISTS ${home}/VERSION)
      file(STRINGS ${home}/VERSION found LIMIT_COUNT 1)
      if(found STREQUAL version)
        set(${out} ${home} PARENT_SCOPE)
        return()
      endif()
    endif()
  endforeach()
  set(${out} "" PARENT_SCOPE)
  if(NOT RAGFS_WHEEL)
    return()
  endif()
  # The SDK's C++ libraries do not use Python, so the package for 3.11 serves every version.
  execute_process(COMMAND ${Python_EXECUTABLE} -m pip install --quiet --disable-pip-version-check --no-input --no-compile
                          --no-deps --retries 1 --python-version 3.11 --target ${download}
                          openyuanrong-datasystem==${version}
                  TIMEOUT 600 RESULT_VARIABLE failed ERROR_VARIABLE reason)
  if(failed)
    message(WARNING "openYuanrong's SDK ${version} cannot be downloaded, so this wheel will not work with it: ${reason}")
  else()
    set(${out} ${download}/yr/datasystem PARENT_SCOPE)
  endif()
endfunction()

# Builds libragfs_engine_yuanrong-VERSION.so for the supported versions other than that of the SDK in `main_home`.
function(ragfs_other_yuanrong_plugins main_home)
  file(STRINGS ${main_home}/VERSION main_version LIMIT_COUNT 1)
  list(REMOVE_ITEM yuanrong_supported_versions ${main_version})
  foreach(version ${yuanrong_supported_versions})
    ragfs_find_yuanrong_version(${version} home)
    if(home)
      ragfs_yuanrong_plugin(yuanrong-${version} ${home})
    endif()
  endforeach()
endfunction()
