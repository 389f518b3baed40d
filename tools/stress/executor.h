// Executor: runs one operation through the cache and checks its result against the oracle.
//
// An error is accepted if the state of the tree explains it (such as not_found) or if it is an injected backend fault.
// A provider failure must not reach the caller, except for a mutation in strict mode.
// Thread safety: run() may be called from any thread; each thread passes its own `reader` number.
#pragma once

#include <memory>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/file_system.h"
#include "tools/stress/oracle.h"
#include "tools/stress/workload.h"

namespace ragfs::stress {

// The result of one operation. `start` and `end` are oracle sequence numbers.
struct Outcome {
  uint64_t start = 0;
  uint64_t end = 0;
  std::string status;  // "ok", the kind of the error, or "VIOLATION"
  std::optional<Violation> violation;
};

class Executor {
 public:
  // `mounts` are cached file systems over the same tree. `backend` is uncached and supplies the expected content for
  // compare operations. The oracle and all file systems must outlive the executor.
  // `backend_fails` permits io and timeout errors. `strict` permits mutations to fail with unavailable or
  // cache_not_updated.
  Executor(Oracle& oracle, std::vector<FileSystem*> mounts, FileSystem& backend, bool backend_fails, bool strict)
      : oracle_(oracle),
        mounts_(std::move(mounts)),
        backend_(backend),
        backend_fails_(backend_fails),
        strict_(strict) {}

  Outcome run(const Operation& op, size_t reader);

 private:
  struct Call;
  void read(Call& call);
  void read_many(Call& call);
  void list(Call& call);
  void tree(Call& call);
  void glob(Call& call);
  void grep(Call& call);
  void mutate(Call& call);
  Result<void> mutate_file(Call& call);
  Result<void> mutate_namespace(Call& call);
  // Checks one result. `seen` is its PathState, or nullopt for an error that says nothing about the path.
  template <typename T>
  void check(Call& call, size_t index, Aspect aspect, const Result<T>& result, const std::optional<PathState>& seen);
  // Records a violation unless the error is expected or an injected fault explains it.
  void check_error(Call& call, const Error& error, bool is_expected);

  Oracle& oracle_;
  const std::vector<FileSystem*> mounts_;
  FileSystem& backend_;
  const bool backend_fails_;
  const bool strict_;
};

}  // namespace ragfs::stress
