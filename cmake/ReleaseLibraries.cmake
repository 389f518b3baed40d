# Lets `pip install .` link the libraries that ./run has compiled in build/release, instead of compiling them again.

# Everything that must be equal in both builds, apart from the sources.
file(READ ${PROJECT_BINARY_DIR}/generated/ragfs/build_config.h features)
string(JOIN "\n" build_settings ${PROJECT_SOURCE_DIR} ${CMAKE_CXX_COMPILER_ID} ${CMAKE_CXX_COMPILER_VERSION}
       ${CMAKE_SYSTEM_PROCESSOR} ${CMAKE_BUILD_TYPE} ${CMAKE_CXX_FLAGS} ${RAGFS_SANITIZE} ${RAGFS_TEST_HOOKS}
       ${RAGFS_PLUGIN_DIR} ${features})

# Describes this build to ragfs_import_release_libraries().
function(ragfs_export_libraries)
  get_directory_property(targets BUILDSYSTEM_TARGETS)
  list(FILTER targets INCLUDE REGEX "^ragfs(_|$)")
  list(FILTER targets EXCLUDE REGEX "^ragfs_(profile_.*|programs)$")
  export(TARGETS ${targets} ragfs_openviking_client FILE generated/libraries.cmake)
  file(WRITE ${PROJECT_BINARY_DIR}/generated/settings.txt "${build_settings}")
endfunction()

# Brings build/release up to date and imports its targets. Does nothing if it is missing, different or read-only.
function(ragfs_import_release_libraries)
  set(release ${PROJECT_SOURCE_DIR}/build/release)
  if(EXISTS ${release}/generated/settings.txt)
    file(READ ${release}/generated/settings.txt release_settings)
  endif()
  if(NOT "${release_settings}" STREQUAL "${build_settings}")
    return()
  endif()
  message(STATUS "Using the libraries in build/release")
  execute_process(COMMAND ${CMAKE_COMMAND} --build ${release} --parallel ${jobs} --target ragfs ragfs_openviking_client
                  RESULT_VARIABLE failed)
  if(NOT failed)
    include(${release}/generated/libraries.cmake)
  endif()
endfunction()
