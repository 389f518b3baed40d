# The test programs. CONTRIBUTING.md describes the test levels.

include(GoogleTest)

set(test_launcher ${CMAKE_CROSSCOMPILING_EMULATOR})
# ThreadSanitizer's shadow memory does not fit every randomized address space. Containers may forbid setarch.
if(RAGFS_SANITIZE STREQUAL "thread")
  execute_process(COMMAND setarch -R true RESULT_VARIABLE setarch_failed ERROR_QUIET)
  if(NOT setarch_failed)
    set(test_launcher setarch -R)
  endif()
endif()

ragfs_define_profile(test RELEASE -O0 DEBUG -O0 HEADERS <gtest/gtest.h> <random> DEPS PkgConfig::GMOCK)

ragfs_library(rule_catalog tests/support/rules DEPS ragfs_base)
add_library(ragfs_test_main STATIC support/main.cc)
target_link_libraries(ragfs_test_main PUBLIC PkgConfig::GMOCK ragfs_base ragfs_rule_catalog ragfs_test_hooks)
ragfs_use_profile(ragfs_test_main test)

# A group is a test program, a folder of pytest files, or both. The target GROUP_tests builds what its cases run.
function(ragfs_group_needs group)
  if(NOT TARGET ${group}_tests)
    add_custom_target(${group}_tests)
    set_property(DIRECTORY APPEND PROPERTY test_groups ${group})
  endif()
  add_dependencies(${group}_tests ${ARGN})
endfunction()

add_custom_target(quick_tests)
add_custom_target(core_tests)

# ragfs_test(NAME FOLDERS ... [SOURCES ...] [DEPS ...] [RUNS ...] [LABELS ...])
# Builds the program NAME_test from SOURCES and each *_test.cc in or below FOLDERS. RUNS names the programs that
# the tests start. NAME and LABELS are CTest labels of all cases:
#   integration  No case is quick, so a plain ./test need not build the program.
#   core         ./test runs the cases first, and ./test asan tsan '^core$' runs them under the sanitizers.
#   batched      The cases leave the process as they found it, so ./test runs those of one suite together.
#   slow         The cases start first, each in its own process.
function(ragfs_test name)
  cmake_parse_arguments(ARG "" "" "FOLDERS;SOURCES;DEPS;RUNS;LABELS" ${ARGN})
  list(TRANSFORM ARG_FOLDERS REPLACE ".+" "${PROJECT_SOURCE_DIR}/\\0/*_test.cc")
  file(GLOB_RECURSE tests CONFIGURE_DEPENDS ${ARG_FOLDERS})
  list(FILTER tests EXCLUDE REGEX "yuanrong_sdk_test")  # added below if the SDK is installed
  add_executable(${name}_test ${tests} ${ARG_SOURCES})
  target_link_libraries(${name}_test PRIVATE ragfs_test_main ${ARG_DEPS})
  ragfs_use_profile(${name}_test test)
  if(ARG_RUNS)
    add_dependencies(${name}_test ${ARG_RUNS})
  endif()
  set_target_properties(${name}_test PROPERTIES CROSSCOMPILING_EMULATOR "${test_launcher}")
  gtest_discover_tests(${name}_test TEST_PREFIX ${name}. NO_PRETTY_VALUES NO_PRETTY_TYPES DISCOVERY_TIMEOUT 120)
  set(test_programs ${test_programs} ${name} PARENT_SCOPE)
  set(set_program_labels "${set_program_labels}set(LABELS_${name} ${ARG_LABELS})\n" PARENT_SCOPE)
  ragfs_group_needs(${name} ${name}_test)
  if(NOT "integration" IN_LIST ARG_LABELS)
    add_dependencies(quick_tests ${name}_test)
  endif()
  if("core" IN_LIST ARG_LABELS)
    add_dependencies(core_tests ${name}_test)
  endif()
endfunction()

ragfs_test(base FOLDERS ragfs/base tests/support/hooks)
ragfs_test(fs FOLDERS ragfs/fs DEPS ragfs_locks ragfs_backends LABELS batched)
ragfs_test(locks FOLDERS ragfs/locks tests/locks DEPS ragfs_runtime ragfs_stress ragfs_test_servers)
ragfs_test(coordination FOLDERS ragfs/coordination DEPS ragfs_coordination LABELS core)
ragfs_test(backends FOLDERS ragfs/backends ragfs/clients ragfs/encryption DEPS ragfs_runtime)
ragfs_test(cache FOLDERS ragfs/cache tests/support/rules DEPS ragfs_cache LABELS core batched)
ragfs_test(store FOLDERS ragfs/store DEPS ragfs_store LABELS core)
ragfs_test(providers FOLDERS ragfs/providers plugins/host tests/engine_host tests/support/scripted
           DEPS ragfs_scripted_provider ragfs_test_servers RUNS ragfs-engine-host)
ragfs_test(config FOLDERS ragfs/config ragfs/json ragfs/runtime DEPS ragfs_runtime RUNS ragfs-engine-host)
ragfs_test(server FOLDERS ragfs/server DEPS ragfs_server)
ragfs_test(python FOLDERS openviking/client DEPS ragfs_openviking_client ragfs_test_servers)

ragfs_library(model tests/model PROFILE hot DEPS ragfs_rule_catalog)
ragfs_test(model FOLDERS tests/model DEPS ragfs_model)
ragfs_test(cases FOLDERS tests/cases DEPS ragfs_runtime ragfs_stress)
ragfs_test(coherence FOLDERS tests/coherence DEPS ragfs_stress LABELS core batched)
ragfs_test(command_line FOLDERS tests/command_line DEPS ragfs_cli ragfs_test_servers
           RUNS ragfs ragfs-stress ragfs-engine-host)
ragfs_test(contract FOLDERS tests/contract DEPS ragfs_stress ragfs_test_servers
           RUNS ragfs-engine-host fake_provider LABELS batched)
ragfs_test(engines FOLDERS tests/plugins SOURCES plugins/real_engine_checks.cc redis/outage_run.cc
           DEPS ragfs_stress ragfs_test_servers RUNS ragfs-engine-host LABELS integration)
ragfs_test(faults FOLDERS tests/faults SOURCES faults/fault_disk.cc DEPS ragfs_providers ragfs_backends)
if(RAGFS_HAVE_FUSE)
  ragfs_test(fuse FOLDERS tests/fuse DEPS ragfs_fuse LABELS batched)
endif()
ragfs_test(mirror FOLDERS ragfs/mirror tests/mirror DEPS ragfs_runtime LABELS batched)
ragfs_test(mooncake_fence FOLDERS tests/mooncake_fence SOURCES faults/fault_disk.cc
           DEPS ragfs_test_servers RUNS ragfs LABELS integration slow)
ragfs_test(recovery FOLDERS tests/recovery DEPS ragfs_stress ragfs_test_servers RUNS ragfs)
ragfs_test(redis FOLDERS tests/redis SOURCES redis/outage_run.cc DEPS ragfs_stress ragfs_test_servers)
ragfs_test(s3 FOLDERS tests/s3 DEPS ragfs_stress ragfs_test_servers LABELS integration batched)
ragfs_test(sql FOLDERS tests/sql DEPS ragfs_openviking_client ragfs_stress ragfs_test_servers
           LABELS integration batched)

if(TARGET yuanrong_sdk)
  # This test needs only the SDK's headers.
  get_target_property(yuanrong_headers yuanrong_sdk INTERFACE_INCLUDE_DIRECTORIES)
  target_sources(engines_test PRIVATE plugins/yuanrong_sdk_test.cc)
  set_source_files_properties(plugins/yuanrong_sdk_test.cc PROPERTIES COMPILE_OPTIONS "-isystem;${yuanrong_headers}")
endif()

add_library(large_pages MODULE deployment/large_pages.cc)
# For warnings and clang-tidy. The harness compiles its own copy, because benchmarks use it without a test build.
add_library(guest_xstate OBJECT harness/guest_xstate.cc)

ragfs_engine_plugin(slow plugins/fakes/slow_engine.cc)

# A library for the provider `dynamic`. Its copy of our Redis client is hidden from the program that loads it.
add_library(fake_provider MODULE plugins/fakes/fake_provider.cc)
target_link_libraries(fake_provider PRIVATE ragfs_kv_clients PkgConfig::JSON -Wl,--exclude-libs,ALL -Wl,-Bsymbolic)
ragfs_use_profile(fake_provider warm)
set_target_properties(fake_provider PROPERTIES DEFINE_SYMBOL "" LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})

# The native Mooncake plugin, linked with a stand-in for libmooncake_store.
add_library(test_mooncake_store STATIC plugins/mooncake_library/library.cc)
target_include_directories(test_mooncake_store SYSTEM PUBLIC plugins/mooncake_library)
target_link_libraries(test_mooncake_store PUBLIC ragfs_providers)
ragfs_use_profile(test_mooncake_store warm)
ragfs_engine_plugin(mooncake_tested ../plugins/mooncake/mooncake_engine.cc)
target_link_libraries(ragfs_engine_mooncake_tested PRIVATE test_mooncake_store)

# pytest lists its cases at build time, like the GoogleTest programs.
get_directory_property(Python_EXECUTABLE DIRECTORY ${PROJECT_SOURCE_DIR}/python DEFINITION Python_EXECUTABLE)
file(GLOB_RECURSE pytest_inputs CONFIGURE_DEPENDS *.py *_fuzz.cc)
set(pytest_cases ${CMAKE_CURRENT_BINARY_DIR}/pytest_cases.cmake)
add_custom_command(OUTPUT ${pytest_cases} DEPENDS ${pytest_inputs} WORKING_DIRECTORY ${PROJECT_SOURCE_DIR}
                   COMMAND ${Python_EXECUTABLE} -m pytest --collect-only -qq --ctest-file=${pytest_cases} tests
                           > ${pytest_cases}.log || sh -c [[cat "$0" && false]] ${pytest_cases}.log
                   VERBATIM)
add_custom_target(pytest_cases ALL DEPENDS ${pytest_cases})

add_custom_target(pytest_programs)
add_dependencies(pytest_programs pytest_cases ragfs_programs fake_provider)
if(NOT RAGFS_SANITIZE AND TARGET ragfs_python)  # an ordinary interpreter cannot load an instrumented module
  add_dependencies(pytest_programs ragfs_python)
endif()
file(GLOB pytest_files RELATIVE ${CMAKE_CURRENT_SOURCE_DIR} */*_test.py)
foreach(file ${pytest_files})
  cmake_path(GET file PARENT_PATH folder)
  ragfs_group_needs(${folder} pytest_programs)
endforeach()
# Some pytest files run or list further programs.
ragfs_group_needs(ci command_line_test mooncake_fence_test recovery_test redis_test)
ragfs_group_needs(deployment backends_test contract_test store_test large_pages)
ragfs_group_needs(packaging ragfs_shared)
ragfs_group_needs(plugins contract_test)
ragfs_group_needs(run cache_test)
ragfs_group_needs(storage_matrix contract_test)
add_dependencies(quick_tests pytest_programs ragfs_shared)

get_directory_property(test_groups test_groups)
file(WRITE ${CMAKE_CURRENT_BINARY_DIR}/groups.txt "${test_groups}")  # for ./test

include(mutants/mutants.cmake)

configure_file(register.cmake.in register.cmake @ONLY)
set_property(DIRECTORY APPEND PROPERTY TEST_INCLUDE_FILES ${CMAKE_CURRENT_BINARY_DIR}/register.cmake)
