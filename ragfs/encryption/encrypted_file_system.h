// EncryptedFileSystem: encrypts file contents, so that all layers below it, including a cache, see only ciphertext.
//
// Each file is encrypted ("sealed") as a whole, in the format of sealed_file.h. Every write is one atomic whole-file
// write, so this layer needs no temporary file. A partial write reads the file, modifies it, and stores it with
// compare-and-swap. Names, directories, timestamps and internal files (locks) are not encrypted.
// Reported sizes are those of the plaintext. An unencrypted file that another program stored is readable, but its size
// is reported kSealedOverheadBytes too small.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <optional>
#include <span>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/encryption/header_check.h"
#include "ragfs/encryption/key_record.h"
#include "ragfs/encryption/key_ring.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/fs/reserved_paths.h"

namespace ragfs {

// Selects the account whose key encrypts a file.
enum class KeyRule : uint8_t {
  system_account,  // always kSystemAccount
  by_account,      // the first path component, as in OpenViking's /local mount
};

class EncryptedFileSystem final : public FileSystemWrapper {
 public:
  // Checks that the storage is not in use without encryption, and creates the guard file if it is missing. Only storage
  // without a guard file is searched for unencrypted files, so files that are added later are not detected.
  // Errors: config (the storage has unencrypted files, or uses another root key); those of `inner`.
  static Result<std::shared_ptr<EncryptedFileSystem>> open(std::shared_ptr<FileSystem> inner,
                                                           std::shared_ptr<const KeyRing> keys, KeyRule rule);

  const FileSystemTraits& traits() const override { return traits_; }

  // Methods that decrypt can also fail with invalid_data (a corrupt file) or permission_denied (no key matches).
  FlaggedResult<void> create(const Context& ctx, PathView path) override;
  FlaggedResult<void> remove(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  FlaggedResult<void> remove_all(const Context& ctx, PathView path, const VersionCondition& condition = {}) override;
  Result<Bytes> read(const Context& ctx, PathView path, uint64_t offset, uint64_t size) override;
  std::optional<Bytes> try_read(const Context& ctx, PathView path) override;
  Result<FileContent> read_range(const Context& ctx, PathView path, const ReadRange& range) override;
  Result<WriteResult> write(const Context& ctx, PathView path, std::string_view data, uint64_t offset, WriteFlag flag,
                            const WriteOptions& options = {}) override;
  Result<WriteResult> write_from(const Context& ctx, PathView path, const DataSource& source, WriteFlag flag,
                                 const WriteOptions& options = {}) override {
    return FileSystem::write_from(ctx, path, source, flag, options);  // a file is sealed as a whole
  }
  FlaggedResult<bool> compare_and_write(const Context& ctx, PathView path, std::string_view expected,
                                        std::string_view replacement, const VersionCondition& condition = {}) override;
  FlaggedResult<bool> compare_and_remove(const Context& ctx, PathView path, std::string_view expected,
                                         const VersionCondition& condition = {}) override;
  FlaggedResult<void> truncate(const Context& ctx, PathView path, uint64_t size,
                               const VersionCondition& condition = {}) override;
  FlaggedResult<void> touch(const Context& ctx, PathView path) override;
  FlaggedResult<std::vector<FileInfo>> read_dir(const Context& ctx, PathView path,
                                                const ReadDirOptions& options = {}) override;
  Result<std::vector<FileInfo>> read_internal_dir(const Context& ctx, PathView path,
                                                  const ReadDirOptions& options = {}) override;
  Result<FileInfo> stat(const Context& ctx, PathView path) override;
  std::optional<std::vector<FileInfo>> try_read_dir(const Context& ctx, PathView path,
                                                    const ReadDirOptions& options) override;
  std::optional<FileInfo> try_stat(const Context& ctx, PathView path) override;
  std::vector<Result<Bytes>> read_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<FileInfo>> stat_many(const Context& ctx, std::span<const PathView> paths) override;
  std::vector<Result<std::vector<FileInfo>>> read_dir_many(const Context& ctx,
                                                           std::span<const PathView> paths) override;
  FlaggedResult<std::vector<DirectoryListing>> read_dirs_below(const Context& ctx, PathView path,
                                                               const ListingRange& range) override;
  std::vector<Result<WriteResult>> write_many(const Context& ctx, std::span<const WriteItem> items) override;
  std::vector<FlaggedResult<void>> remove_many(const Context& ctx, std::span<const PathView> paths) override;
  // A file that moves to another account is re-encrypted with that account's key. Moving a non-empty directory to
  // another account fails with invalid_operation.
  FlaggedResult<void> rename(const Context& ctx, PathView from, PathView to,
                             const VersionCondition& condition = {}) override;
  FlaggedResult<void> replace(const Context& ctx, PathView from, PathView to) override;
  Result<WriteResult> copy(const Context& ctx, PathView from, PathView to) override;
  std::vector<Result<WriteResult>> copy_many(const Context& ctx, std::span<const CopyItem> items) override;
  Result<std::vector<TreeEntry>> tree(const Context& ctx, PathView path, const TreeOptions& options) override;
  Result<GlobPage> glob(const Context& ctx, PathView path, std::string_view pattern,
                        const GlobOptions& options) override;
  Result<void> grep(const Context& ctx, PathView path, const GrepOptions& options, const GrepSink& sink) override;

  // Not forwarded: the inner results would describe the ciphertext and include the storage guard file. These methods
  // are optional optimizations, and the defaults of FileSystem return false.
  bool proves_content(std::string_view version, std::string_view data) const override {
    return FileSystem::proves_content(version, data);
  }
  bool try_tree(const Context& ctx, PathView path, const TreeOptions& options, const TreeSink& sink) override {
    return FileSystem::try_tree(ctx, path, options, sink);
  }

 private:
  // Returns the new plaintext of a file, or nullopt to leave it unchanged.
  using Transform = std::function<Result<std::optional<std::string>>(std::string_view content)>;

  EncryptedFileSystem(std::shared_ptr<FileSystem> inner, std::shared_ptr<const KeyRing> keys, KeyRule rule);
  Result<void> check_storage();
  std::string_view account_of(PathView path) const;
  // Whether both files are encrypted, with the same key. Files with an internal name are not encrypted.
  bool uses_same_key(PathView a, PathView b) const;
  Result<std::string> seal(const Context& ctx, PathView path, std::string_view content);
  // `may_block`: read the key file again if no key matches.
  Result<Bytes> unseal(const Context& ctx, PathView path, const Bytes& stored, bool may_block = true) const;
  SourceCheck source_check(const Context& ctx) const;
  // Applies `transform` with compare-and-swap, retrying after concurrent writes. Returns false if `transform` left the
  // file unchanged. Errors: would_block after too many attempts.
  Result<bool> read_modify_write(const Context& ctx, PathView path, const VersionCondition& condition,
                                 const Transform& transform);
  // Moves a file by writing its content to `to` and removing the source. Retries if the source changes meanwhile.
  Result<void> move_by_rewriting(const Context& ctx, PathView from, PathView to);

  const std::shared_ptr<const KeyRing> keys_;
  KeyRecord record_;
  const KeyRule rule_;
  FileSystemTraits traits_;
};

// What the guard file says about a storage. `unreadable`: the file is not empty, and this user may not read it.
enum class GuardState : uint8_t { unencrypted, encrypted, unreadable };
// Reads the guard file as with_encryption() does. Errors: those of the backend; timeout after a second.
Result<GuardState> read_guard_at_start(FileSystem& backend);

// Returns the file system to mount at `path`: `storage` wrapped in encryption with OpenViking's KeyRule for that path,
// or `storage` itself if `keys` is nullptr. `backend` is the backend of `storage`, below any cache.
// Without keys, the guard file is read from `backend` to detect encrypted storage. If the backend fails, the
// result is a wrapper that repeats this check before it first uses a file. A caller that has already called
// read_guard_at_start() passes its result as `guard`.
// Errors: those of open(); config if `keys` is nullptr and the storage is encrypted.
Result<std::shared_ptr<FileSystem>> with_encryption(std::shared_ptr<FileSystem> storage,
                                                    const std::shared_ptr<FileSystem>& backend,
                                                    std::shared_ptr<const KeyRing> keys, PathView path,
                                                    const std::optional<Result<GuardState>>& guard = {});

}  // namespace ragfs
