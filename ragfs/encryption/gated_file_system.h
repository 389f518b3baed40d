// GatedFileSystem: lets no call read or change a file until a check has passed once.
//
// Until then, each such call waits for the check and fails with its error. Listings and metadata are not held back.
// Thread safety: that of the inner file system.
#pragma once

#include <algorithm>
#include <memory>
#include <utility>

#include "ragfs/encryption/shared_check.h"
#include "ragfs/fs/file_system_wrapper.h"

namespace ragfs {

class GatedFileSystem final : public ForwardingFileSystem<GatedFileSystem> {
 public:
  GatedFileSystem(std::shared_ptr<FileSystem> inner, SharedCheck::Check check)
      : ForwardingFileSystem(std::move(inner)), check_(std::move(check)) {}

 private:
  friend ForwardingFileSystem;

  auto forward(Operation operation, const Context& ctx, const auto& call) {
    using R = decltype(call(*inner_));
    const Result<void> passed = pass(operation, ctx);
    return passed ? call(*inner_) : R(std::unexpected(passed.error()));
  }
  auto forward_batch(Operation operation, const Context& ctx, size_t count, const auto& call) {
    using Results = decltype(call(*inner_));
    const Result<void> passed = pass(operation, ctx);
    return passed ? call(*inner_) : Results(count, typename Results::value_type(std::unexpected(passed.error())));
  }
  auto try_forward(Operation operation, const auto& call) {
    return check_.has_passed() || !is_gated(operation) ? call(*inner_) : decltype(call(*inner_))();
  }

  static bool is_gated(Operation operation) {
    constexpr Operation kUngated[] = {Operation::read_dir,
                                      Operation::read_internal_dir,
                                      Operation::read_dirs_below,
                                      Operation::stat,
                                      Operation::exists,
                                      Operation::version,
                                      Operation::resolve,
                                      Operation::tree,
                                      Operation::glob,
                                      Operation::mkdir,
                                      Operation::ensure_parent_dirs,
                                      Operation::chmod,
                                      Operation::sync};
    return std::ranges::count(kUngated, operation) == 0;
  }
  Result<void> pass(Operation operation, const Context& ctx) {
    return is_gated(operation) ? check_.pass(ctx.deadline) : Result<void>();
  }

  SharedCheck check_;
};

}  // namespace ragfs
