# Gives each test its level (the label quick, integration or full) and its other CTest properties.
# The copies of the smoke tests for the release program have the label release instead of a level.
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

# Cases that need nothing special, but repeat a quick case with other settings or at a larger size.
set(integration_variants
  "^command_line[.]BadInput[.]Lists100000" "^contract[.]RedisTls/Provider(Faults|Values)"
  "^recovery[.]Settings/TwoProcesses.*/(first|both)_" "^redis[.]Near/RedisCoherence.*/WithoutNearTier"
  "^store[.]MemoryTier[.](ResidentMemoryStaysInBudgetWith|MillionsOfPuts)"
  "^mirror[.]MirrorLoss[.]" "^coherence[.]AllSettings/RandomizedCoherence.*/abandoned_calls"
  "^locks[.]Stores/LockSimulation")

# Too slow for the first two levels.
set(full "^mirror[.]MirrorLoss[.]FileThatGrows"
         "^(coherence|model)[.]Full/" "^contract[.].*/(seaweedfs|s3fs_versioned)"
         "^s3[.]Settings/S3Coherence.*/(near_tier|embedded$)" "^contract[.].*LargeDirectoriesAreMoved.*/s3fs"
         "^redis[.]Near/RedisCoherence[.]SlotsMove.*/WithoutNearTier"
         "^engines[.]Near/.*/WithNearTier" "^contract[.]YuanrongInProcess/Provider(Load|Capabilities)"
         "^contract[.](Mooncake|Yuanrong)/ProviderLoad" "^contract[.]Yuanrong/ProviderCapabilities"
         "^contract[.](RedisClusterTls|RedisSentinelTls)/Provider(Values|Capabilities|Load|Batches)"
         "^contract[.]RedisTls/Provider(Capabilities|Load)" "^contract[.]YuanrongInProcess/ProviderValues"
         "^engines[.](YuanrongClusterCoherence|Near/YuanrongCoherence[.](HostIsKilled|WorkerIsFull))"
         "^engines[.]Near/MooncakeCoherence[.]SegmentOwnerIsKilledWithItsSsd"
         "^command_line[.]EnginesDoctorCommand[.]ReportsMooncake" "^recovery[.]OpenAndClose[.]RepeatedlyLeaksNothing"
         "^mooncake_fence[.]MooncakeDiskFailure[.](Ext4Shutdown|RemovedDirectory|BadFiles|FenceOutlastsUnmount)"
         "^mooncake_fence[.]MooncakeDiskFailure[.](HostIsRestartedIf|KeysWrittenJustBefore|.*DoNotBlockTheSegment)"
         "^mooncake_fence[.]MooncakeDiskReplacement[.]Drain")

# ./test deployment selects these in addition to tests/deployment.
set(deployment "^contract[.].*/(seaweedfs|s3fs_versioned)")

# Quick cases that call seed_of_run(). ./test --integration repeats them with the seed of the commit. It does so for
# the cases in `core` anyway.
set(seeded "^backends[.]PathResolver[.]Agrees" "^fs[.]Line(Filter[.]NeverRules|Search[.]LiteralSearchAgrees)"
           "^locks[.]PathLockTable[.]RandomBatches" "^providers[.]EngineArena[.]BlocksDoNot" "/BackendCoherence[.]"
           "^faults[.]DiskCrash[.]KilledAtRandom" "^mirror[.]Mirroring[.]RacingWriters" "/RandomRestarts[.]"
           "^redis[.](Near/RedisCoherence|RedisRestartStress|RedisQueueTest[.]Matches)" "/ReferenceModel[.]"
           "FindNothingFromManySeeds")

# These start first, each in its own process. Otherwise they would run long after all others.
set(slow "RandomizedCoherence" "^mooncake_fence[.]")

# Must run alone, because it checks a latency bound.
set(serial "^faults[.]DiskFaults[.](XfsShutdownFences|DeadDeviceIsFenced|MemoryLatencyIsUnaffected)")

# These cases leave the process as they found it, so ./test runs those of one suite together.
set(batched "^(cache|contract|coherence|fs)[.]" "^mirror[.][A-Z]" "^(s3|sql)[.]" "^fuse[.][A-Z]")

# The cache and the store, which ./test --integration also runs under sanitizers. The target core_tests builds them.
set(core "^(cache|coherence|coordination|store)[.]")
# Searches for failures of a deliberately broken protocol take minutes under a sanitizer.
set(not_core "WithoutARule")
# These run the same code as other cases in `core`, with other settings or sizes.
list(APPEND not_core "CachedTraversal[.]Matches(Localfs$|Memfs)" "FindNothingFromManySeeds" "MemoryTier[.]Resident"
     "Flat/ImplicitAncestors" "RandomizedCoherence.*/(far_|in_process_quiet|small_near|sqlfs|three_nodes_with_gaps$)")
# Each of the following cases runs under at most one of the two sanitizers.
if(SANITIZE STREQUAL "thread")
  list(APPEND not_core  # the first two lines have only one caller at a time
       "RandomScripts|ImplicitAncestors|CachedTraversal[.]Matches|MatchesBackendAfter|AccountShare"
       "MemoryTier[.](Resident|Sparse|Owner|AScan|BehavesLike)|Share/Eviction"
       "RandomizedCoherence.*/(in_process_|negative_|provider_faults|restarts_disk|small_|three_nodes_with)"
       "RandomizedCoherence.*/(resurrecting|two_mounts|three_nodes_in|prefetching$|revalidating$)")
else()
  list(APPEND not_core
       "RandomizedCoherence.*/(embedded$|near_tier|prefetching|remote_like|restarts$|revalidating|three_nodes_in)"
       "RandomizedCoherence.*/(embedded_disk|three_nodes$)")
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

set(environment AWS_EC2_METADATA_DISABLED=true PYTEST_DISABLE_PLUGIN_AUTOLOAD=1)
list(APPEND environment PYTHONDONTWRITEBYTECODE=)  # hundreds of interpreters import the same modules
if(SANITIZE MATCHES "address")
  list(APPEND environment RAGFS_TEST_SANITIZER=asan UBSAN_OPTIONS=print_stacktrace=1
       ASAN_OPTIONS=detect_leaks=1:detect_stack_use_after_return=1:strict_string_checks=1)
elseif(SANITIZE STREQUAL "thread")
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

# The code below collects the labels of each case in the variable labels_NAME.

# Adds `label` to each case in the list `cases` whose name matches a pattern in the list `patterns`.
macro(ragfs_label cases patterns label)
  foreach(pattern ${${patterns}})
    set(matches ${${cases}})
    list(FILTER matches INCLUDE REGEX "${pattern}")
    foreach(name ${matches})
      list(APPEND labels_${name} ${label})
    endforeach()
  endforeach()
endmacro()

# conftest.py writes a call for each pytest case.
function(ragfs_pytest name node_id labels)
  if(NOT required_marker OR required_marker IN_LIST labels)
    set_property(GLOBAL APPEND PROPERTY pytest_cases ${name})
    set(labels_${name} ${labels} PARENT_SCOPE)
    set(node_id_${name} "${node_id}" PARENT_SCOPE)
  endif()
endfunction()

function(ragfs_set_properties name labels build_dir)
  if("full" IN_LIST labels)
    list(REMOVE_ITEM labels integration core seeded smoke)
  elseif(NOT "integration" IN_LIST labels AND NOT "release" IN_LIST labels)
    list(APPEND labels quick)
  endif()
  if("not_core" IN_LIST labels)
    list(REMOVE_ITEM labels core not_core)
  endif()
  set(timeout_s 600)
  if("full" IN_LIST labels OR DEFINED ENV{RAGFS_TEST_FULL})
    set(timeout_s 14400)
  endif()
  set_tests_properties(${name} PROPERTIES LABELS "${labels}" ENVIRONMENT "${environment};RAGFS_BUILD_DIR=${build_dir}"
                       TIMEOUT ${timeout_s} WORKING_DIRECTORY ${SOURCE_DIR})
  if("serial" IN_LIST labels)
    set_tests_properties(${name} PROPERTIES RUN_SERIAL ON)
  endif()
endfunction()

function(ragfs_add_pytest name node_id labels build_dir)
  add_test(${name} ${PYTHON} -m pytest --quiet "${node_id}")
  set_tests_properties(${name} PROPERTIES SKIP_REGULAR_EXPRESSION "\n1 skipped")
  ragfs_set_properties(${name} "${labels}" ${build_dir})
endfunction()

foreach(program ${PROGRAMS})
  set(cases ${${program}_test_TESTS})
  foreach(label integration full serial core not_core deployment batched seeded slow unsupported)
    ragfs_label(cases ${label} ${label})
  endforeach()
  ragfs_label(cases integration_variants integration)
  set(common_labels ${program})
  if(program IN_LIST INTEGRATION_PROGRAMS)
    list(APPEND common_labels integration)
  endif()
  foreach(name ${cases})
    if("unsupported" IN_LIST labels_${name})
      set_tests_properties(${name} PROPERTIES DISABLED ON)
    else()
      list(APPEND labels_${name} ${common_labels})
      ragfs_set_properties(${name} "${labels_${name}}" ${BUILD_DIR})
    endif()
  endforeach()
endforeach()

include(${BUILD_DIR}/tests/pytest_cases.cmake OPTIONAL)
get_property(cases GLOBAL PROPERTY pytest_cases)
foreach(name ${cases})
  set(labels ${labels_${name}})
  list(FILTER labels EXCLUDE REGEX "^only_")
  if(SANITIZE AND "only_release" IN_LIST labels_${name})
    list(APPEND labels full)
  elseif(NOT SANITIZE AND "smoke" IN_LIST labels AND NOT "full" IN_LIST labels)
    if(NOT "only_asan" IN_LIST labels_${name} OR DEFINED ENV{RAGFS_TEST_FULL})
      set(release_labels ${labels} release)
      list(REMOVE_ITEM release_labels integration seeded)
      ragfs_add_pytest(${name}.release "${node_id_${name}}" "${release_labels}" build/release)
    endif()
    list(TRANSFORM labels REPLACE "^integration$" full)  # CI runs these cases in the other builds
  endif()
  ragfs_add_pytest(${name} "${node_id_${name}}" "${labels}" ${BUILD_DIR})
endforeach()
