// EncryptedFileSystem: everything below it, a cache included, holds files only in encrypted form (sealed_file.h).
//
// A write is one atomic whole-file write of what is sealed; there is no second file that could stay behind. What
// changes a part of a file reads it, and replaces it only if nobody else did meanwhile. Sizes are shown as those of the
// contents; of a file that is not encrypted, which only somebody else can have put there, 100 bytes too few. Names,
// directories and times are as they are. RAGFS's own files (locks) pass unchanged.
//
// Not for: choosing what is encrypted (one mount is, or is not). Thread-safety: all methods may be called from any
// thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/encryption/key_ring.h"
#include "ragfs/fs/file_system_wrapper.h"

namespace ragfs {

// Tells encrypted trees from plain ones, in the root of each; OpenViking's module keeps it too.
inline constexpr std::string_view kStorageGuardName = "backend_meta.json";

// Whose key a file has.
enum class KeyRule : uint8_t {
  one,         // the system account's
  by_account,  // that of the first directory, as OpenViking has it below /local
};

class EncryptedFileSystem final : public FileSystemWrapper {
 public:
  // Looks at the storage first and marks it. Errors: config (it holds plain files, or was encrypted with another root
  // key); those of the storage.
  static Result<std::shared_ptr<EncryptedFileSystem>> open(std::shared_ptr<FileSystem> inner,
                                                           std::shared_ptr<const KeyRing> keys, KeyRule rule);

  const FileSystemTraits& traits() const override { return traits_; }

  // Besides the errors of FileSystem: invalid_data and permission_denied for what the keys do not open.
  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path) override;
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override;
  Result<FileContent> read_file(const Context& ctx, PathView path) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset,
                            WriteFlag flag) override;
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path) override;
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override;
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;
  // Between accounts a file is encrypted anew, for its new owner. invalid_operation for a directory with anything in
  // it.
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

  // Not forwarded: the inner results would describe the ciphertext and include the storage guard file.
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               size_t max_requests) override {
    return FileSystem::read_dirs_below(ctx, path, max_requests);
  }
  bool proves_content(std::string_view version, std::string_view data) const override {
    return FileSystem::proves_content(version, data);
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    return FileSystem::try_tree(ctx, path, options, sink);
  }

 private:
  // What a file is to hold instead; nothing: it stays as it is.
  using Change = std::function<Result<std::optional<std::string>>(std::string_view content)>;

  EncryptedFileSystem(std::shared_ptr<FileSystem> inner, std::shared_ptr<const KeyRing> keys, KeyRule rule);
  Result<void> check_storage();
  std::string_view account_of(PathView path) const;
  Result<std::string> seal(PathView path, std::string_view content) const;
  Result<Bytes> unseal(const Context& ctx, PathView path, const Bytes& stored) const;
  // Tries until nobody else wrote the file meanwhile. False: `change` left it. Errors: would_block after many attempts.
  Result<bool> edit(const Context& ctx, PathView path, const Change& change);
  Result<void> move_to_account(const Context& ctx, PathView from, PathView to);

  const std::shared_ptr<const KeyRing> keys_;
  const KeyRule rule_;
  FileSystemTraits traits_;
};

// What a mount at `path` shows: `storage` encrypted with `keys`, by the rule that OpenViking has for this path; without
// keys (nullptr) `storage` itself. `backend` is what is below a cache in it. Errors: as of open(); config when there
// are no keys and the files are encrypted.
Result<std::shared_ptr<FileSystem>> with_encryption(std::shared_ptr<FileSystem> storage, FileSystem& backend,
                                                    std::shared_ptr<const KeyRing> keys, PathView path);

}  // namespace ragfs
