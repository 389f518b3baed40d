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

# Cases of either kind that need nothing special, but repeat a quick case with other settings or at a larger size.
set(integration_variants
  "^command_line[.]BadInput[.]Lists100000" "^contract[.]RedisTls/Provider(Faults|Values)"
  "^recovery[.]Settings/TwoProcesses.*/(first|both)_" "^redis[.]Near/RedisCoherence.*/WithoutNearTier"
  "^store[.]MemoryTier[.](ResidentMemoryStaysInBudgetWith|MillionsOfPuts)"
  "^mirror[.]MirrorLoss[.]" "^coherence[.]AllSettings/RandomizedCoherence.*/abandoned_calls"
  "^locks[.]Stores/LockSimulation"
  "^operations[.]bounded_memory[.]walks" "^packaging[.]engines_build"
  "^python[.]long_lived[.]process[.]flat_memory"
  "^safety[.]fork[.].*[.]sqlite_memory-" "^safety[.]path_locks[.].*[.-](redis|sqlite)$")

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

# Slow pytest cases that repeat a case of a lower level on a second server, or with other settings.
set(full_variants
  "^deployment[.].*[.](versioning_at|directories_vanish_with_their_last_file_on)_seaweedfs"
  "^fuse[.]programs[.](git[.]sqlite|tar[.]s3|rsync[.]s3|vim[.]sqlite)"
  "^fuse[.]reference[.]mount_matches_a_local_directory[.]plain"
  "^fuse[.]semantics[.](mkdir_has_one_winner|write_elsewhere_does_not_pass[a-z_]*)[.](sqlite|local)"
  "^fuse[.]semantics[.]locks_and_bind_mounts[a-z_]*[.]local" "^fuse[.]uploads[.]second_sqlite[a-z_]*[.]delete"
  "^fuse[.]failures[.]append_without[a-z_]*_rotation[.]empty"
  "^mirror[.]convergence[.](backups_are_added|normal_exit|outage|restart|several_writing)[a-z_]*[.]encrypted"
  "^mirror[.]convergence[.](kill|loss_of_the_writing_host)[.](local|s3)-"
  "^mirror[.]convergence[.]((backups_are_added|outage)[a-z_]*[.]s3|(normal_exit|several_writing)[a-z_]*[.]local)-"
  "^mirror[.]convergence[.](kill[.]encrypted_s3|loss_of_the_writing_host[.]encrypted_local)"
  "^mirror[.]openviking_backups[.]takeover.*local-s3" "^deployment[.]s3_buckets[.]leading_slash.*seaweedfs"
  "^multi_writer[.].*[.]hosts_that_share_an_engine[.]yuanrong"
  "^multi_writer[.]races[.]minio[.](one_host|redis_without_conditions)"
  "^python[.]stalls[.]silent_server[.]mariadb"
  "^safety[.](fork|path_locks|stopped_writer)[.].*mariadb"
  "^safety[.]path_locks[.]suspended_holder.*[.]below-upstream"
  "^safety[.]stopped_writer[.].*pgbouncer-(sending|receiving)"
  "^upstream[.]real_server[.].*(uncached|localfs)" "^upstream[.]restarts[.].*s3fs"
  "^deployment[.]aws_credentials[.].*before_they_expire[.](container|process)"
  "^docs[.]examples[.]openviking_page"
  "^mirror[.]drills[.]large_loss.*(restore-local-s3|force-local-local)"
  "^mirror[.]ownership[.]lost_primary.*(stopped-local-s3|running-s3-local|unreadable-local-s3)"
  "^operations[.]import_export[.]mariadb"
  "^python[.]fuzz[.].*embedded_cache" "^python[.]git_s3[.]a_commit_downloads.*local"
  "^python[.]upstream_bugs[.][a-z]+[.]s[013]_"
  "^safety[.]durability[.](none|encrypted|concurrent|a_|python|atomic|sqlite).*[.]xfs"
  "^safety[.]fork[.].*(-uncached$|busy[.]sqlite_memory|(first|pool)-(postgresql|s3))"
  "^safety[.]path_locks[.].*(-uncached|[.-]rm-s3|(rm|mv)-sqlite|ours-ours-s3|upstream-ours-s3)$"
  "^safety[.]path_locks[.](upstream_is_excluded.*encrypted|held_and_parked.*sqlite|one_process_takes.*sqlite)"
  "^safety[.]stopped_writer[.].*postgresql-sending")

# Smoke tests that CI runs in only one of the two builds.
set(only_release "^fuse[.]semantics[.](open_|changes_|last_|all_|exclusive_|readers_|directory_|modes_).*[.]s3$"
                 "^fuse[.]reference[.]sqlite.*delete")
set(only_asan "^fuse[.]semantics[.].*[.](sqlite|local)$" "^fuse[.]reference[.](mount_matches|sqlite.*wal)"
              "^fuse[.]failures[.](append|chmod|close|copying|exclusive|last|old|removing|shutdown)_")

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
ragfs_label(cases integration_variants integration)
ragfs_label(cases full_variants full)
ragfs_label(cases only_asan only_asan)
if(SANITIZE)
  ragfs_label(cases only_release full)
endif()
foreach(name ${cases})
  set(labels ${labels_${name}})
  if(NOT SANITIZE AND "smoke" IN_LIST labels AND NOT "full" IN_LIST labels)
    list(REMOVE_ITEM labels_${name} integration seeded)
    if(NOT "only_asan" IN_LIST labels OR DEFINED ENV{RAGFS_TEST_FULL})
      ragfs_add_pytest(${name}.release "${node_id_${name}}" "${labels_${name}};release" build/release)
    endif()
    list(TRANSFORM labels REPLACE "^integration$" full)  # CI runs these cases in the other builds
  endif()
  ragfs_add_pytest(${name} "${node_id_${name}}" "${labels}" ${BUILD_DIR})
endforeach()
