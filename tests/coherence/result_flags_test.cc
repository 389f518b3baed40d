// The cache acts on the ResultFlags of every successful mutation. Converting a FlaggedResult to a Result on the way
// would drop them silently.
#include <gtest/gtest.h>

#include <functional>
#include <map>
#include <memory>
#include <string>
#include <utility>
#include <vector>

#include "ragfs/fs/file_system_wrapper.h"
#include "tests/coherence/fixture.h"

namespace ragfs {
namespace {

// Adds the same flags to the result of every mutation.
class FlaggingFileSystem final : public FileSystemWrapper {
 public:
  FlaggingFileSystem(std::shared_ptr<FileSystem> inner, ResultFlags flags)
      : FileSystemWrapper(std::move(inner)), flags_(flags), traits_(inner_->traits()) {
    traits_.guarantees.late_apply_bound_ms = 600'000;
  }

  const FileSystemTraits& traits() const override { return traits_; }
  FlaggedResult<void> create(const Context& ctx, PathView path) override { return flag(inner_->create(ctx, path)); }
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override {
    return flag(inner_->mkdir(ctx, path, mode, hints));
  }
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override {
    return flag(inner_->ensure_parent_dirs(ctx, path, mode));
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return flag(inner_->remove(ctx, path, condition));
  }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return flag(inner_->remove_all(ctx, path, condition));
  }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag mode,
                            const WriteOptions& options = {}) override {
    return flag(inner_->write(ctx, path, data, offset, mode, options));
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition = {}) override {
    return flag(inner_->compare_and_write(ctx, path, expected, replacement, condition));
  }
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition = {}) override {
    return flag(inner_->compare_and_remove(ctx, path, expected, condition));
  }
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                               const VersionCondition& condition = {}) override {
    return flag(inner_->truncate(ctx, path, size, condition));
  }
  FlaggedResult<void> touch(const Context& ctx, PathView path) override { return flag(inner_->touch(ctx, path)); }
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override {
    return flag(inner_->chmod(ctx, path, mode));
  }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override {
    return flag(inner_->rename(ctx, from, to, condition));
  }
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override {
    return flag(inner_->replace(ctx, from, to));
  }
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override {
    return flag(inner_->copy(ctx, from, to));
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    return flag_last(inner_->write_many(ctx, items));
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    return flag_last(inner_->copy_many(ctx, items));
  }

 private:
  template <typename R>
  R flag(R result) const {
    add_flags(result, flags_);
    return result;
  }
  // One flagged item must be enough.
  std::vector<Result<WriteResult>> flag_last(std::vector<Result<WriteResult>> results) const {
    add_flags(results.back(), flags_);
    return results;
  }

  const ResultFlags flags_;
  FileSystemTraits traits_;
};

class MutationFlags : public CacheFixture {
 protected:
  // Calls `check` after each kind of mutation in /d. Beforehand, /other was cached as "old" and changed externally.
  void after_each_mutation(ResultFlags flags, const std::function<void()>& check) {
    const Path file = path_of("/d/f");
    const Path first = path_of("/d/a");
    const Path second = path_of("/d/b");
    const Path nested = path_of("/d/a/f");
    const std::vector<WriteItem> writes = {{first, std::string_view("x")}, {second, std::string_view("y")}};
    const std::vector<CopyItem> copies = {{file, first}, {file, second}};
    const std::map<std::string, std::function<bool()>> mutations = {
        {"create", [&] { return cached->create(ctx, first).has_value(); }},
        {"mkdir", [&] { return mkdir("/d/a"); }},
        {"ensure_parent_dirs", [&] { return cached->ensure_parent_dirs(ctx, nested, kDefaultDirMode).has_value(); }},
        {"remove", [&] { return cached->remove(ctx, file).has_value(); }},
        {"remove_all", [&] { return cached->remove_all(ctx, file).has_value(); }},
        {"write", [&] { return write("/d/f", "y"); }},
        {"compare_and_write", [&] { return cached->compare_and_write(ctx, file, "x", "y").value_or(false); }},
        {"compare_and_remove", [&] { return cached->compare_and_remove(ctx, file, "x").value_or(false); }},
        {"truncate", [&] { return cached->truncate(ctx, file, 0).has_value(); }},
        {"touch", [&] { return cached->touch(ctx, file).has_value(); }},
        {"chmod", [&] { return cached->chmod(ctx, file, 0600).has_value(); }},
        {"rename", [&] { return cached->rename(ctx, file, first).has_value(); }},
        {"replace", [&] { return cached->replace(ctx, file, first).has_value(); }},
        {"copy", [&] { return cached->copy(ctx, file, first).has_value(); }},
        {"write_many", [&] { return cached->write_many(ctx, writes).back().has_value(); }},
        {"copy_many", [&] { return cached->copy_many(ctx, copies).back().has_value(); }},
    };
    for (const auto& [name, mutate] : mutations) {
      SCOPED_TRACE(name);
      open({}, {});
      cached = std::make_shared<CachedFileSystem>(std::make_shared<FlaggingFileSystem>(backend, flags), core,
                                                  MountCacheConfig{});
      put_in_backend("/d/f", "x");
      put_in_backend("/other", "old");
      EXPECT_EQ(read("/other"), "old");
      put_in_backend("/other", "new");
      EXPECT_TRUE(mutate());
      check();
    }
  }

  bool caches_the_listing() {
    list("/d");
    list("/d");
    return cached->count(CacheCounter::directory_hit) > 0;
  }
};

TEST_F(MutationFlags, WithoutFlagsTheCacheKeepsServing) {
  after_each_mutation({}, [&] {
    EXPECT_EQ(read("/other"), "old");
    EXPECT_TRUE(caches_the_listing());
  });
}

TEST_F(MutationFlags, AliasedInvalidatesOtherPaths) {
  after_each_mutation({.aliased = true}, [&] { EXPECT_EQ(read("/other"), "new"); });
}

TEST_F(MutationFlags, OutcomeUnknownKeepsAffectedEntriesOutOfTheCache) {
  after_each_mutation({.may_apply_late = true}, [&] { EXPECT_FALSE(caches_the_listing()); });
}

}  // namespace
}  // namespace ragfs
