#include "ragfs/cli/doctor/storage_tester.h"

#include <fmt/format.h>
#include <unistd.h>

#include <algorithm>
#include <sstream>
#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/base/process.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cli/doctor/storage_trials.h"
#include "ragfs/cli/stop_signals.h"
#include "ragfs/fs/backend_file_system.h"
#include "ragfs/fs/names.h"
#include "ragfs/runtime/setup/factories.h"
#include "ragfs/runtime/setup/storage_profile.h"

namespace ragfs::cli {
namespace {

constexpr int64_t kTrialTimeoutMs = 300'000;
constexpr int64_t kMaxScratchAgeNs = 7'200'000 * kNsPerMs;  // longer than the timeouts of all trials
constexpr uint64_t kMaxTrialPartBytes = 64 << 20;           // the large file is held in memory
constexpr uint64_t kLastPartBytes = 64 << 10;
constexpr std::string_view kScratchPrefix = "doctor-";

// The name tells a later run whether this one has ended.
Path new_scratch_path() {
  return *Path::parse(fmt::format("{}/{}{}-{}-{}", kMirrorStatePath, kScratchPrefix, Clock::system().wall_ns(),
                                  hash64(pid_scope()), ::getpid()));
}

bool is_abandoned_scratch(const std::string& name) {
  if (!name.starts_with(kScratchPrefix)) return false;
  std::istringstream fields(name.substr(kScratchPrefix.size()));
  int64_t began_at_ns = 0;
  uint64_t scope_hash = 0;
  pid_t pid = 0;
  char dash = 0;
  fields >> began_at_ns >> dash >> scope_hash >> dash >> pid;
  if (!fields || pid <= 0) return false;
  if (began_at_ns < Clock::system().wall_ns() - kMaxScratchAgeNs) return true;
  const std::string scope = pid_scope();
  return !scope.empty() && scope_hash == hash64(scope) && has_exited(pid);
}

enum class StorageRole : uint8_t { mount_with_lock_files, mount, backup };

struct TestedStorage {
  std::string subject;  // "mount /local"
  MountConfig config;
  StorageRole role;
};

class StorageTester {
 public:
  // Borrows the first three.
  StorageTester(Session& session, const TestedStorage& storage, const FindingSink& report,
                const std::shared_ptr<Backend>& first, const std::shared_ptr<Backend>& second)
      : session_(session),
        storage_(storage),
        report_(report),
        services_(first->services()),
        first_(first),
        second_(second) {}

  void run() {
    if (const Result<void> created = create_scratch(); !created) {
      (void)remove_scratch();
      return report_(finding_of_unwritable(created.error()));
    }
    if (run_trial(first_storage_trial())) {
      report_probes();
      for (const StorageTrial& trial : further_storage_trials()) run_trial(trial);
    }
    if (const Result<void> removed = remove_scratch(); !removed) {
      report_({storage_.subject + ": cleanup", removed.error().text(),
               fmt::format("{} remains in the storage; the next run tries to remove it", scratch_.text()),
               ExitCode::io});
    }
  }

 private:
  Context context() const {
    Context ctx = session_.context();
    ctx.deadline = Deadline::earlier(ctx.deadline, Deadline::in_ms(kTrialTimeoutMs));
    return ctx;
  }

  Result<void> create_scratch() {
    const Context ctx = context();
    const PathView parent = scratch_.view().parent();
    for (const FileInfo& entry : first_.read_dir(ctx, parent).value_or(std::vector<FileInfo>())) {
      if (is_abandoned_scratch(entry.name)) (void)first_.remove_all(ctx, *Path::join(parent, entry.name));
    }
    RAGFS_RETURN_IF_ERROR(first_.ensure_parent_dirs(ctx, scratch_, kDefaultDirMode));
    RAGFS_RETURN_IF_ERROR(first_.mkdir(ctx, scratch_, kDefaultDirMode));
    // In S3, a directory may need no write.
    RAGFS_RETURN_IF_ERROR(first_.write(ctx, *Path::join(scratch_, "README"),
                                       "Temporary files of `ragfs doctor --test-storage`.\n", 0, WriteFlag::create));
    return {};
  }

  Result<void> remove_scratch() {
    constexpr int kMaxPasses = 3;  // a store with incomplete listings needs several
    const Context ctx{.deadline = Deadline::in_ms(kTrialTimeoutMs)};
    for (int pass = 0;; ++pass) {
      RAGFS_ASSIGN_OR_RETURN(const bool exists, first_.exists(ctx, scratch_));
      if (!exists) break;
      if (pass == kMaxPasses) return fail_at(ErrorCode::directory_not_empty, scratch_);
      RAGFS_RETURN_IF_ERROR(first_.remove_all(ctx, scratch_));
    }
    (void)first_.remove(ctx, scratch_.view().parent());  // fails if a mirror has files there
    return {};
  }

  Finding finding_of_unwritable(const Error& error) {
    // An object store is read-only only if its probe has found an unsafe proxy, and that is a failure.
    const bool is_read_only = error.code == ErrorCode::read_only && !services_.describe_conditions;
    const bool is_refused = is_read_only || error.code == ErrorCode::permission_denied;
    if (is_refused && storage_.role != StorageRole::backup && first_.read_dir(context(), PathView())) {
      return Finding::warning(
          storage_.subject, "not tested, because it is read-only for this user: " + error.text(),
          "reads work; if RAGFS should write there, run the test with the server's user and credentials");
    }
    return {storage_.subject, "cannot be written: " + error.text(), storage_profile(storage_.config).hint(error.code),
            exit_code_of(error.code)};
  }

  void report_probes() const {
    if (services_.describe_conditions) {
      const Result<std::string> text = services_.describe_conditions(context());
      const std::string subject = storage_.subject + ": store";
      report_(text ? Finding{subject, *text} : Finding::warning(subject, "not probed: " + text.error().text()));
    }
    if (!services_.warnings) return;
    for (const std::string& warning : services_.warnings()) {
      report_(Finding::warning(storage_.subject + ": store", warning));
    }
  }

  Result<void> execute(const StorageTrial& trial, const std::string& subject) {
    const Context ctx = context();
    const Path directory = *Path::join(scratch_, std::to_string(++trials_));
    const uint64_t large_file_bytes =
        std::min(storage_.config.s3.part_bytes + kLastPartBytes, first_.traits().max_file_bytes.value_or(UINT64_MAX));
    Progress progress(session_.console(), subject, 0);
    RAGFS_RETURN_IF_ERROR(first_.mkdir(ctx, directory, kDefaultDirMode));
    return trial.run({ctx, first_, second_, services_, directory, large_file_bytes, progress});
  }

  // Returns whether it has passed.
  bool run_trial(const StorageTrial& trial) {
    if (stop_requested()) return false;
    const std::string subject = fmt::format("{}: {}", storage_.subject, trial.name);
    const Result<void> result = execute(trial, subject);
    if (stop_requested()) return false;
    if (result) {
      report_({subject, std::string(trial.if_passed)});
      return true;
    }
    const Error& error = result.error();
    const std::string problem = error.code == ErrorCode::invalid_data ? error.message : error.text();
    if (const std::optional<std::string_view> reason = reason_to_tolerate(trial, error)) {
      report_(Finding::warning(subject, problem, std::string(*reason)));
    } else {
      report_({subject, problem, std::string(trial.if_failed), ExitCode::io});
    }
    return false;
  }

  // Returns nullopt if the failure puts data at risk.
  std::optional<std::string_view> reason_to_tolerate(const StorageTrial& trial, const Error& error) const {
    if (trial.needed_by == NeededBy::all) return std::nullopt;
    if (trial.needed_by == NeededBy::none) return trial.if_failed;
    if (storage_.role == StorageRole::backup) return "a backup needs this only after it is promoted";
    if (trial.needed_by == NeededBy::mounts) return std::nullopt;
    if (storage_.role == StorageRole::mount) return "this matters only if you set pathlock.provider to filesystem";
    if (error.code == ErrorCode::not_supported && !first_.traits().guarantees.atomic_mutations) {
      return "RAGFS orders the lock files itself; several hosts need the same cache.coordination.redis for that";
    }
    return std::nullopt;
  }

  Session& session_;
  const TestedStorage& storage_;
  const FindingSink& report_;
  const BackendServices& services_;
  BackendFileSystem first_;
  BackendFileSystem second_;
  const Path scratch_ = new_scratch_path();
  int trials_ = 0;
};

void test_one_storage(Session& session, TestedStorage storage, const FindingSink& report) {
  if (stop_requested()) return;
  MountConfig& config = storage.config;
  if (!has_persistent_files(config)) {
    return report({storage.subject, fmt::format("not tested, because this {} keeps no files in storage", config.type)});
  }
  config.s3.part_bytes = std::min(config.s3.part_bytes, kMaxTrialPartBytes);
  config.waits_for_outages = false;
  const Result<std::shared_ptr<Backend>> first = open_backend(config, CacheConfig());
  const Result<std::shared_ptr<Backend>> second = first ? open_backend(config, CacheConfig()) : first;
  if (!second) {
    const Error& error = second.error();
    return report({storage.subject, error.text(), storage_profile(config).hint(error.code), exit_code_of(error.code)});
  }
  StorageTester(session, storage, report, *first, *second).run();
}

}  // namespace

void test_storage(Session& session, const FindingSink& report) {
  const Result<Config> config = session.load();
  if (!config) return report({"configuration", config.error().text(), "", exit_code_of(config.error().code)});
  const StopSignals signals;
  // A signal stops the trials between two requests. An abandoned request could create its file after the cleanup.
  const UninterruptibleScope whole_requests;
  const bool has_lock_files = config->pathlock.provider == "filesystem";
  const StorageRole role = has_lock_files ? StorageRole::mount_with_lock_files : StorageRole::mount;
  for (const MountConfig& mount : config->mounts) {
    test_one_storage(session, {"mount " + mount.path, mount, role}, report);
    for (const MountConfig& backup : mount.backups) {
      test_one_storage(session, {fmt::format("backup {}:{}", mount.path, backup.name), backup, StorageRole::backup},
                       report);
    }
  }
  if (stop_requested()) report({"storage", "the test was interrupted", "", ExitCode::negative});
}

}  // namespace ragfs::cli
