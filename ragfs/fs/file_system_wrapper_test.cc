#include "ragfs/fs/file_system_wrapper.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include <memory>
#include <span>
#include <string>
#include <type_traits>
#include <vector>

namespace ragfs {
namespace {

// Logs each call with its arguments. tests/tidy/forwarding_test.py checks that no virtual method is missing here.
class CallRecorder final : public FileSystem {
 public:
  const std::vector<std::string>& calls() const { return calls_; }

  const FileSystemTraits& traits() const override { return traits_; }
  FlaggedResult<void> create(const Context& ctx, PathView path) override {
    return record<FlaggedResult<void>>("create", ctx, path);
  }
  FlaggedResult<void> mkdir(const Context& ctx, PathView path, uint32_t mode, CreationHints hints = {}) override {
    return record<FlaggedResult<void>>("mkdir", ctx, path, mode, hints.has_parent);
  }
  FlaggedResult<void> ensure_parent_dirs(const Context& ctx, PathView path, uint32_t mode) override {
    return record<FlaggedResult<void>>("ensure_parent_dirs", ctx, path, mode);
  }
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return record<FlaggedResult<void>>("remove", ctx, path, condition);
  }
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override {
    return record<FlaggedResult<void>>("remove_all", ctx, path, condition);
  }
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override {
    return record<Result<Bytes>>("read", ctx, path, offset, size);
  }
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override {
    return record<std::optional<Bytes>>("try_read", ctx, path);
  }
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override {
    return record<Result<FileContent>>("read_range", ctx, path, range.offset, range.size, range.expected_version);
  }
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override {
    return record<Result<WriteResult>>("write", ctx, path, data, offset, flag, options);
  }
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                 const WriteOptions& options = {}) override {
    return record<Result<WriteResult>>("write_from", ctx, path, source.size, flag, options);
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition = {}) override {
    return record<FlaggedResult<bool>>("compare_and_write", ctx, path, expected, replacement, condition);
  }
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition = {}) override {
    return record<FlaggedResult<bool>>("compare_and_remove", ctx, path, expected, condition);
  }
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                               const VersionCondition& condition = {}) override {
    return record<FlaggedResult<void>>("truncate", ctx, path, size, condition);
  }
  FlaggedResult<void> touch(const Context& ctx, PathView path) override {
    return record<FlaggedResult<void>>("touch", ctx, path);
  }
  FlaggedResult<void> set_mtime(const Context& ctx, PathView path, int64_t mtime_ns) override {
    return record<FlaggedResult<void>>("set_mtime", ctx, path, mtime_ns);
  }
  FlaggedResult<void> chmod(const Context& ctx, PathView path, uint32_t mode) override {
    return record<FlaggedResult<void>>("chmod", ctx, path, mode);
  }
  Result<void> sync(const Context& ctx, PathView path) override { return record<Result<void>>("sync", ctx, path); }
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override {
    return record<FlaggedResult<std::vector<FileInfo>>>("read_dir", ctx, path, options);
  }
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path,
                                                  const ReadDirOptions& options = {}) override {
    return record<Result<std::vector<FileInfo>>>("read_internal_dir", ctx, path, options);
  }
  Result<FileInfo> stat(const Context& ctx, PathView path) override {
    return record<Result<FileInfo>>("stat", ctx, path);
  }
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path,
                                                    const ReadDirOptions& options) override {
    return record<std::optional<std::vector<FileInfo>>>("try_read_dir", ctx, path, options);
  }
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override {
    return record<std::optional<FileInfo>>("try_stat", ctx, path);
  }
  bool try_not_found(const Context& ctx, PathView path, ReadCall call) override {
    return record<bool>("try_not_found", ctx, path, static_cast<unsigned>(call));
  }
  Result<bool> exists(const Context& ctx, PathView path) override { return record<Result<bool>>("exists", ctx, path); }
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override {
    return record<std::vector<Result<Bytes>>>("read_many", ctx, paths);
  }
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override {
    return record<std::vector<Result<FileInfo>>>("stat_many", ctx, paths);
  }
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override {
    return record<std::vector<Result<std::vector<FileInfo>>>>("read_dir_many", ctx, paths);
  }
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               const ListingRange& range) override {
    return record<FlaggedResult<std::vector<DirectoryListing>>>("read_dirs_below", ctx, path, range.max_requests);
  }
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override {
    return record<std::vector<Result<WriteResult>>>("write_many", ctx, items);
  }
  std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths) override {
    return record<std::vector<FlaggedResult<void>>>("remove_many", ctx, paths);
  }
  FlaggedResult<std::string> version(const Context& ctx, PathView path) override {
    return record<FlaggedResult<std::string>>("version", ctx, path);
  }
  bool proves_content(std::string_view version, std::string_view data) const override {
    return record<bool>("proves_content", version, data);
  }
  Result<Path> resolve(const Context& ctx, PathView path) override {
    return record<Result<Path>>("resolve", ctx, path);
  }
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override {
    return record<FlaggedResult<void>>("rename", ctx, from, to, condition);
  }
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override {
    return record<FlaggedResult<void>>("replace", ctx, from, to);
  }
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override {
    return record<Result<WriteResult>>("copy", ctx, from, to);
  }
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override {
    return record<std::vector<Result<WriteResult>>>("copy_many", ctx, items);
  }
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override {
    return record<Result<std::vector<TreeEntry>>>("tree", ctx, path, options);
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    return record<bool>("try_tree", ctx, path, options, sink);
  }
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override {
    return record<Result<GlobPage>>("glob", ctx, path, pattern, options);
  }
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override {
    return record<Result<void>>("grep", ctx, path, options, sink);
  }

 private:
  // Scalars and text are logged by value, everything else by address.
  template <typename T>
  static std::string describe(const T& argument) {
    if constexpr (std::is_same_v<T, PathView>) {
      return std::string(argument.text());
    } else if constexpr (std::is_same_v<T, std::string_view>) {
      return std::string(argument);
    } else if constexpr (std::is_scalar_v<T>) {
      return std::to_string(static_cast<uint64_t>(argument));
    } else if constexpr (requires { argument.data(); }) {
      return fmt::format("{}+{}", static_cast<const void*>(argument.data()), argument.size());
    } else {
      return fmt::format("{}", static_cast<const void*>(&argument));
    }
  }

  template <typename R, typename... Args>
  R record(std::string call, const Args&... arguments) const {
    ((call += " " + describe(arguments)), ...);
    calls_.push_back(std::move(call));
    return R();
  }

  FileSystemTraits traits_;
  mutable std::vector<std::string> calls_;
};

TEST(FileSystemWrapper, ForwardsEveryCallWithItsArguments) {
  const Context ctx;
  const PathView from = PathView::from_normal("/from");
  const PathView to = PathView::from_normal("/to");
  const std::vector<PathView> paths = {from, to};
  const std::vector<WriteItem> writes = {{from, "data"}};
  const std::vector<CopyItem> copies = {{from, to}};
  const TreeOptions tree_options;
  const TreeSink tree_sink;
  const GlobOptions glob_options;
  const GrepOptions grep_options;
  const GrepSink grep_sink;
  const VersionCondition condition = VersionCondition::no_file();
  const WriteOptions write_options;
  const ReadDirOptions dir_options;
  const auto call_all = [&](FileSystem& fs) {
    (void)fs.create(ctx, from);
    (void)fs.mkdir(ctx, from, 0700U, {.has_parent = true});
    (void)fs.ensure_parent_dirs(ctx, from, 0700U);
    (void)fs.remove(ctx, from, condition);
    (void)fs.remove_all(ctx, from, condition);
    (void)fs.read(ctx, from, 3U, 5U);
    (void)fs.try_read(ctx, from);
    (void)fs.read_range(ctx, from, {3U, 5U, "v1"});
    (void)fs.write(ctx, from, "data", 3U, WriteFlag::append, write_options);
    (void)fs.write_from(ctx, from, {.size = 7U}, WriteFlag::create_new, write_options);
    (void)fs.compare_and_write(ctx, from, "old", "new", condition);
    (void)fs.compare_and_remove(ctx, from, "old", condition);
    (void)fs.truncate(ctx, from, 5U, condition);
    (void)fs.touch(ctx, from);
    (void)fs.set_mtime(ctx, from, 9);
    (void)fs.chmod(ctx, from, 0700U);
    (void)fs.sync(ctx, from);
    (void)fs.read_dir(ctx, from, dir_options);
    (void)fs.read_internal_dir(ctx, from, dir_options);
    (void)fs.stat(ctx, from);
    (void)fs.try_read_dir(ctx, from, dir_options);
    (void)fs.try_stat(ctx, from);
    (void)fs.try_not_found(ctx, from, ReadCall::tree);
    (void)fs.exists(ctx, from);
    (void)fs.read_many(ctx, paths);
    (void)fs.stat_many(ctx, paths);
    (void)fs.read_dir_many(ctx, paths);
    (void)fs.read_dirs_below(ctx, from, {.max_requests = 7U});
    (void)fs.write_many(ctx, writes);
    (void)fs.remove_many(ctx, paths);
    (void)fs.version(ctx, from);
    (void)fs.proves_content("v1", "data");
    (void)fs.resolve(ctx, from);
    (void)fs.rename(ctx, from, to, condition);
    (void)fs.replace(ctx, from, to);
    (void)fs.copy(ctx, from, to);
    (void)fs.copy_many(ctx, copies);
    (void)fs.tree(ctx, from, tree_options);
    (void)fs.try_tree(ctx, from, tree_options, tree_sink);
    (void)fs.glob(ctx, from, "*.md", glob_options);
    (void)fs.grep(ctx, from, grep_options, grep_sink);
  };
  CallRecorder direct;
  call_all(direct);
  const auto inner = std::make_shared<CallRecorder>();
  FileSystemWrapper wrapper(inner);
  call_all(wrapper);
  EXPECT_EQ(inner->calls(), direct.calls());
  EXPECT_EQ(&wrapper.traits(), &inner->traits());
}

TEST(FlaggedResult, ConvertsToAPlainResultWithTheSameValue) {
  const FlaggedResult<bool> flagged = false;
  EXPECT_FALSE(Result<bool>(flagged).value());
}

TEST(FlaggedResult, AnErrorKeepsItsFlagsWhenItIsPassedOn) {
  FlaggedResult<void> failed = fail(ErrorCode::not_found, "/link/a");
  add_flags(failed, {.aliased = true});
  const Result<WriteResult> passed_on = std::unexpected(failed.error());
  EXPECT_TRUE(flags_of(passed_on).aliased);
  EXPECT_FALSE(flags_of(passed_on).may_apply_late);
}

}  // namespace
}  // namespace ragfs
