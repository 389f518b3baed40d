# Turns the marks of pytest cases, and the tags in the names of GoogleTest cases, into CTest labels and properties.
# CONTRIBUTING.md ("Test levels") describes both. This file names no test.
# CTest includes it after discovering the tests; register.cmake.in sets the upper-case variables.

set(environment AWS_EC2_METADATA_DISABLED=true PYTEST_DISABLE_PLUGIN_AUTOLOAD=1)
list(APPEND environment PYTHONDONTWRITEBYTECODE=)  # hundreds of interpreters import the same modules
if(SANITIZE MATCHES "address")
  set(sanitizer ASAN)
  list(APPEND environment RAGFS_TEST_SANITIZER=asan UBSAN_OPTIONS=print_stacktrace=1
       ASAN_OPTIONS=detect_leaks=1:detect_stack_use_after_return=1:strict_string_checks=1)
elseif(SANITIZE STREQUAL "thread")
  set(sanitizer TSAN)
  list(APPEND environment RAGFS_TEST_SANITIZER=tsan
       "TSAN_OPTIONS=second_deadlock_stack=1:suppressions='${SOURCE_DIR}/tests/tsan_suppressions.txt'")
endif()

# Sanitizer builds get only the pytest cases that are marked for them, because an ordinary interpreter cannot load an
# instrumented module.
if(SANITIZE MATCHES "address")
  set(required_marker smoke)
elseif(SANITIZE)
  set(required_marker tsan)
endif()

# Gives a case its highest level. A copy for the release program has the label release instead.
function(ragfs_set_properties name labels build_dir)
  if("full" IN_LIST labels)
    list(REMOVE_ITEM labels integration core seeded smoke)
  elseif(NOT "integration" IN_LIST labels AND NOT "release" IN_LIST labels)
    list(APPEND labels quick)
  endif()
  # The slack outlasts a pause of ./test --stalls; see ragfs/base/slack.h.
  if("quick" IN_LIST labels AND NOT "no_slack" IN_LIST labels AND NOT "realtime" IN_LIST labels)
    list(APPEND environment RAGFS_TEST_SLACK_MS=4000)
  endif()
  set(timeout_s 600)
  if("full" IN_LIST labels OR DEFINED ENV{RAGFS_TEST_FULL})
    set(timeout_s 14400)
  elseif("slow" IN_LIST labels)
    set(timeout_s 1800)
  endif()
  set_tests_properties(${name} PROPERTIES LABELS "${labels}" ENVIRONMENT "${environment};RAGFS_BUILD_DIR=${build_dir}"
                       TIMEOUT ${timeout_s} WORKING_DIRECTORY ${SOURCE_DIR})
  if("serial" IN_LIST labels OR "realtime" IN_LIST labels)
    set_tests_properties(${name} PROPERTIES RUN_SERIAL ON)
  endif()
endfunction()

# Labels the cases of a GoogleTest program, which are named PROGRAM.[INSTANTIATION/]SUITE.CASE[/PARAMETER].
function(ragfs_gtest program program_labels)
  foreach(name ${${program}_test_TESTS})
    string(REGEX REPLACE "[./_]" ";" words ${name})
    set(labels ${program} ${program_labels})
    foreach(tag INTEGRATION FULL REALTIME SEEDED SERIAL SLOW)
      if(tag IN_LIST words)
        string(TOLOWER ${tag} label)
        list(APPEND labels ${label})
      endif()
    endforeach()
    if("NOSLACK" IN_LIST words)
      list(APPEND labels no_slack)
    endif()
    if(sanitizer STREQUAL "TSAN" AND "TSANFULL" IN_LIST words)
      list(APPEND labels full)
    endif()
    if(sanitizer AND "NO${sanitizer}" IN_LIST words)
      set_tests_properties(${name} PROPERTIES DISABLED ON)
    else()
      ragfs_set_properties(${name} "${labels}" ${BUILD_DIR})
    endif()
  endforeach()
endfunction()

function(ragfs_add_pytest name node_id labels build_dir)
  add_test(${name} ${PYTHON} -m pytest --quiet "${node_id}")
  set_tests_properties(${name} PROPERTIES SKIP_REGULAR_EXPRESSION "\n1 skipped")
  ragfs_set_properties(${name} "${labels}" ${build_dir})
endfunction()

# Adds a pytest case. conftest.py writes a call for each, in which `marks` starts with the name of the folder.
function(ragfs_pytest name node_id marks)
  if(required_marker AND NOT required_marker IN_LIST marks)
    return()
  endif()
  set(labels ${marks})
  list(REMOVE_ITEM labels only_debug only_release)
  if(NOT SANITIZE AND "smoke" IN_LIST marks AND NOT "full" IN_LIST marks)
    if(NOT "only_debug" IN_LIST marks OR DEFINED ENV{RAGFS_TEST_FULL})
      set(release_labels ${labels} release)
      list(REMOVE_ITEM release_labels integration seeded)
      ragfs_add_pytest(${name}.release "${node_id}" "${release_labels}" build/release)
    endif()
    if("only_release" IN_LIST marks)
      list(APPEND labels full)
    endif()
  endif()
  ragfs_add_pytest(${name} "${node_id}" "${labels}" ${BUILD_DIR})
endfunction()

foreach(program ${PROGRAMS})
  ragfs_gtest(${program} "${LABELS_${program}}")
endforeach()
include(${BUILD_DIR}/tests/pytest_cases.cmake OPTIONAL)
