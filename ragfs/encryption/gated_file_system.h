// GatedFileSystem: lets no call read or change a file until a check has passed once.
//
// Until then, each such call runs the check and fails with its error. Listings and metadata are not held back.
// Thread safety: that of the inner file system. The check may run on several threads at once.
#pragma once

#include <atomic>
#include <functional>
#include <memory>
#include <utility>
#include <vector>

#include "ragfs/fs/file_system_wrapper.h"

namespace ragfs {

class GatedFileSystem final : public FileSystemWrapper {
 public:
  using Check = std::function<Result<void>(Deadline)>;
  GatedFileSystem(std::shared_ptr<FileSystem> inner, Check check)
      : FileSystemWrapper(std::move(inner)), check_(std::move(check)) {}

  std::optional<Bytes> try_read(const Context& ctx, PathView path) override {
    if (!has_passed_) return std::nullopt;
    return inner_->try_read(ctx, path);
  }
  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override {
    return (has_passed_ || call != ReadCall::read) && inner_->try_not_found(ctx, path, call);
  }
  FlaggedResult<void> create(const Context& ctx, PathView path) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->create(ctx, path);
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->remove(ctx, path);
  }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->remove_all(ctx, path);
  }
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->read(ctx, path, offset, size);
  }
  Result<FileContent> read_file(const Context& ctx, PathView path) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->read_file(ctx, path);
  }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->write(ctx, path, data, offset, flag);
  }
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->write_from(ctx, path, source, flag);
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->compare_and_write(ctx, path, expected, replacement);
  }
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->compare_and_remove(ctx, path, expected);
  }
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->truncate(ctx, path, size);
  }
  FlaggedResult<void> touch(const Context& ctx, PathView path) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->touch(ctx, path);
  }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->rename(ctx, from, to);
  }
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->replace(ctx, from, to);
  }
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->copy(ctx, from, to);
  }
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override {
    if (auto passed = pass(ctx); !passed) return std::unexpected(std::move(passed.error()));
    return inner_->grep(ctx, path, options, sink);
  }
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    if (auto passed = pass(ctx); !passed) return fail_all<Bytes>(paths.size(), passed.error());
    return inner_->read_many(ctx, paths);
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    if (auto passed = pass(ctx); !passed) return fail_all<WriteResult>(items.size(), passed.error());
    return inner_->write_many(ctx, items);
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    if (auto passed = pass(ctx); !passed) return fail_all<WriteResult>(items.size(), passed.error());
    return inner_->copy_many(ctx, items);
  }

 private:
  Result<void> pass(const Context& ctx) {
    if (has_passed_) return {};
    Result<void> checked = check_(ctx.deadline);
    if (checked) has_passed_ = true;
    return checked;
  }
  template <typename T>
  static std::vector<Result<T>> fail_all(size_t count, const Error& error) {
    return std::vector<Result<T>>(count, Result<T>(std::unexpected(error)));
  }

  const Check check_;
  std::atomic<bool> has_passed_{false};
};

}  // namespace ragfs
