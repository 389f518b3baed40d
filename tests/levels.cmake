# Gives each test its level (the label quick, integration or full) and its other CTest properties.
# CTest includes this file after discovering the tests; register.cmake.in sets the upper-case variables.
#
# GoogleTest cases are named PROGRAM.SUITE.CASE and are matched against the patterns below. pytest cases use markers.

# Needs root, a failover, or a server other than a single Redis.
set(integration
  "^command_line[.].*(EnginesDoctorCommand|S3DoctorCommand|RunsOnMountedBackends|FullDiskFailsWrite)"
  "^backends[.].*(RealFullDisk|EnforcesHostPermissions)"
  "^contract[.].*/(s3fs|postgresql|mariadb)"
  "^contract[.](Mooncake|Yuanrong|Valkey|RedisCluster|RedisSentinel)"
  "^faults[.](DiskFaults|Ext4Faults|CaseB05|CaseD|CaseE1)"
  "^redis[.].*(Cluster|Sentinel|Valkey|Failover|SlotsMove|RedisWait.*AppendOnly|CaseF(04|05|08|10|13))")

# Too slow for the first two levels.
set(full "^(coherence|model)[.]Full/" "^contract[.].*/(seaweedfs|s3fs_versioned)"
         "^engines[.]Near/.*/WithNearTier" "^contract[.]YuanrongInProcess/Provider(Load|Capabilities)"
         "^contract[.](Mooncake|Yuanrong)/ProviderLoad" "^contract[.]Yuanrong/ProviderCapabilities"
         "^contract[.]RedisSentinelTls/Provider(Values|Capabilities|Load)"
         "^engines[.](YuanrongClusterCoherence|Near/YuanrongCoherence[.](HostIsKilled|WorkerIsFull))"
         "^engines[.]Near/MooncakeCoherence[.]SegmentOwnerIsKilledWithItsSsd"
         "^command_line[.]EnginesDoctorCommand[.]ReportsMooncake" "^recovery[.]OpenAndClose[.]RepeatedlyLeaksNothing"
         "^mooncake_fence[.]MooncakeDiskFailure[.](Ext4|Removed|Hung|Bad|FenceOut|HostIs|Keys|OwnQueued|Queued|Starts)"
         "^mooncake_fence[.]MooncakeDiskReplacement[.]Drain")

# Slow pytest cases that repeat a case of a lower level on a second server.
set(full_variants "^safety[.](fork|path_locks|stopped_writer)[.].*mariadb|[.]hosts_that_share_an_engine[.]yuanrong"
                  "^upstream[.]real_server[.].*(uncached|localfs)")

# ./test deployment selects these in addition to tests/deployment.
set(deployment "^contract[.].*/(seaweedfs|s3fs_versioned)")

# Quick cases that call seed_of_run(). ./test --integration repeats them with the seed of the commit. It does so for
# the cases in `core` anyway.
set(seeded "^backends[.]PathResolver[.]Agrees" "^fs[.]Line(Filter[.]NeverRules|Search[.]LiteralSearchAgrees)"
           "^locks[.]PathLockTable[.]RandomBatches" "^providers[.]EngineArena[.]BlocksDoNot" "/BackendCoherence[.]"
           "^faults[.]DiskCrash[.]KilledAtRandom" "^mirror[.]Mirroring[.]RacingWriters" "/RandomRestarts[.]"
           "^redis[.](Near/RedisCoherence|RedisRestartStress|RedisQueueTest[.]Matches)")

# These start first, each in its own process. Otherwise they would run long after all others.
set(slow "RandomizedCoherence" "^mooncake_fence[.]")

# Must run alone, because it checks a latency bound, or because its mount namespace would keep the loop devices of other
# tests mounted.
set(serial "^faults[.]DiskFaults[.](XfsShutdownFences|DeadDeviceIsFenced|MemoryLatencyIsUnaffected)"
           "^engines[.]CaseC08[.]FallsBackToSocket")

# These cases leave the process as they found it, so ./test runs those of one suite together.
set(batched "^(cache|contract|coherence|fs)[.]" "^mirror[.][A-Z]" "^(s3|sql)[.]")

# The cache and the store, which ./test --integration also runs under sanitizers. The target core_tests builds them.
set(core "^(cache|coherence|coordination|store)[.]")
# Searches for failures of a deliberately broken protocol take minutes under a sanitizer.
set(not_core "WithoutARule")
if(SANITIZE STREQUAL "thread")  # these run one thread at a time
  string(APPEND not_core "|RandomScripts|ImplicitAncestors|MemoryTier[.](Resident|Sparse|Owner|AScan|BehavesLike)")
endif()

# The openYuanrong SDK crashes under ThreadSanitizer, so that build has no plugin for it. Inside our process it needs
# RTLD_DEEPBIND to keep its RE2 apart from ours, and AddressSanitizer forbids that flag.
if(SANITIZE STREQUAL "thread")
  set(unsupported "Yuanrong|CaseC(07|08|11|13)|HttpAndEtcd")  # etcd comes with the SDK
  # ThreadSanitizer cannot start threads in the child of a process that has several.
  string(APPEND unsupported "|^recovery[.]Clients[.]ChildOf")
elseif(SANITIZE)
  set(unsupported "YuanrongInProcess")
endif()

set(environment AWS_EC2_METADATA_DISABLED=true RAGFS_BUILD_DIR=${BUILD_DIR} PYTEST_DISABLE_PLUGIN_AUTOLOAD=1)
list(APPEND environment PYTHONDONTWRITEBYTECODE=)  # hundreds of interpreters import the same modules
if(SANITIZE MATCHES "address")
  list(APPEND environment RAGFS_TEST_SANITIZER=asan UBSAN_OPTIONS=print_stacktrace=1
       ASAN_OPTIONS=detect_leaks=1:detect_stack_use_after_return=1:strict_string_checks=1)
elseif(SANITIZE STREQUAL "thread")
  list(APPEND environment RAGFS_TEST_SANITIZER=tsan
       "TSAN_OPTIONS=second_deadlock_stack=1:suppressions='${SOURCE_DIR}/tests/tsan_suppressions.txt'")
endif()

function(ragfs_set_labels name labels)
  if("full" IN_LIST labels)
    list(REMOVE_ITEM labels integration core seeded smoke)
  elseif(NOT "integration" IN_LIST labels)
    list(APPEND labels quick)
  endif()
  set(timeout_s 600)
  if("full" IN_LIST labels OR DEFINED ENV{RAGFS_TEST_FULL})
    set(timeout_s 14400)
  endif()
  set_tests_properties(${name} PROPERTIES LABELS "${labels}" ENVIRONMENT "${environment}" TIMEOUT ${timeout_s}
                       WORKING_DIRECTORY ${SOURCE_DIR})
  if("serial" IN_LIST labels)
    set_tests_properties(${name} PROPERTIES RUN_SERIAL ON)
  endif()
endfunction()

foreach(program ${PROGRAMS})
  foreach(name ${${program}_test_TESTS})
    if(SANITIZE AND name MATCHES "${unsupported}")
      set_tests_properties(${name} PROPERTIES DISABLED ON)
      continue()
    endif()
    set(labels ${program})
    if(program IN_LIST INTEGRATION_PROGRAMS)
      list(APPEND labels integration)
    endif()
    foreach(label integration full serial core deployment batched seeded slow)
      foreach(pattern ${${label}})
        if(name MATCHES "${pattern}")
          list(APPEND labels ${label})
        endif()
      endforeach()
    endforeach()
    if(name MATCHES "${not_core}")
      list(REMOVE_ITEM labels core)
    endif()
    ragfs_set_labels(${name} "${labels}")
  endforeach()
endforeach()

function(ragfs_add_pytest name node_id labels)
  add_test(${name} ${PYTHON} -m pytest --quiet "${node_id}")
  set_tests_properties(${name} PROPERTIES SKIP_REGULAR_EXPRESSION "\n1 skipped")
  ragfs_set_labels(${name} "${labels}")
endfunction()

# Registers one pytest case; conftest.py writes the calls. Sanitizer builds get only the cases marked for them,
# because an ordinary interpreter cannot load an instrumented module.
function(ragfs_pytest name node_id labels)
  if(SANITIZE STREQUAL "thread" AND NOT "tsan" IN_LIST labels)
    return()
  endif()
  if(SANITIZE MATCHES "address" AND NOT "smoke" IN_LIST labels)
    return()
  endif()
  foreach(pattern ${full_variants})
    if(name MATCHES "${pattern}")
      list(APPEND labels full)
    endif()
  endforeach()
  ragfs_add_pytest(${name} "${node_id}" "${labels}")
  if(NOT SANITIZE AND "smoke" IN_LIST labels)
    list(TRANSFORM environment REPLACE "^RAGFS_BUILD_DIR=.*" "RAGFS_BUILD_DIR=build/release")
    ragfs_add_pytest(${name}.release "${node_id}" "${labels};integration;release")
  endif()
endfunction()
include(${BUILD_DIR}/tests/pytest_cases.cmake OPTIONAL)
