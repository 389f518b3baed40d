// StoredFile: the version in the storage that a File is based on. It never returns the data of another writer.
//
// A small file is pinned in memory while it is open, so it stays readable after it is replaced. A large one is read in
// ranges that name its version.
// A rename, a change of attributes or a failed upload may produce a version without naming it. The caller describes
// what it expects, and match_version() then tells that version from another writer's.
// Thread safety: not synchronized, except that read() may run concurrently with itself.
#pragma once

#include <atomic>
#include <cstdint>
#include <optional>
#include <string>
#include <vector>

#include "ragfs/fuse/exported_tree.h"

namespace ragfs::fuse {

inline constexpr uint64_t kMaxPinnedBytes = 1 << 20;

FileInfo file_info_of(const FileMeta& meta);
// Compares the attributes if a version is unknown.
bool is_same_version(const FileInfo& a, const FileInfo& b);
// What an open ensures for a large file.
enum class OpenCheck : uint8_t { version_known, readable_to_end };
// Reads what StoredFile::open() needs from a file of about `size` bytes: all of a small one, else only its start.
Result<FileContent> read_for_open(ExportedTree& tree, PathView path, uint64_t size, OpenCheck check);
// Returns hash64() of all data.
Result<uint64_t> hash_of(const DataSource& source, uint64_t part_bytes = 16 << 20);

// What is known about an expected version.
struct Fingerprint {
  uint64_t size = 0;
  std::optional<uint64_t> content_hash = {};
  std::optional<int64_t> mtime_ns = {};  // counts only if the contents cannot be compared
  friend bool operator==(const Fingerprint&, const Fingerprint&) = default;
};

class StoredFile {
 public:
  enum class State : uint8_t {
    absent,      // a new file before its first upload
    current,     // as far as this mount knows
    unnamed,     // a write has succeeded without returning its version
    superseded,  // another writer has replaced, moved or removed it
  };
  // Whether a version has this file's data.
  enum class Match : uint8_t { certain, probable, none };

  // `info` is the result of a stat, or empty for a new file. `tree` must outlive the object.
  StoredFile(ExportedTree& tree, const std::optional<FileInfo>& info);

  State state() const { return state_; }
  const FileInfo& info() const { return info_; }
  const std::optional<uint64_t>& content_hash() const { return content_hash_; }
  bool is_pinned() const { return pinned_.has_value(); }

  // Errors of the next four: stale_handle if the version is gone; those of the storage.

  // Prepares read().
  Result<void> open(PathView path, OpenCheck check);
  Result<Bytes> read(PathView path, uint64_t offset, uint64_t size) const;
  // For a VersionCondition.
  Result<std::string> version(PathView path);
  // Reads the whole file, unless content_hash() is known.
  Result<void> learn_content_hash(PathView path);
  // Like open(), with a result of read_for_open(). Returns false if it belongs to another version.
  bool accept(const FileContent& content);
  void unpin() { pinned_.reset(); }

  // Moves to the version that a write has produced. If `meta` lacks that version, it expects `written`.
  void on_written(PathView path, const FileMeta& meta, const Fingerprint& written);
  void on_superseded() { state_ = State::superseded; }

  // Announces a change that keeps the data. It is expected until the next match_version().
  void expect_change(const Fingerprint& result) { expected_change_ = result; }
  bool expects_change() const { return expected_change_.has_value(); }
  // Announces that a failed upload may have been applied, or may still be. It is expected until on_written().
  void expect_upload(const Fingerprint& result);
  bool expects_upload() const { return !expected_uploads_.empty(); }
  // `found` is a stat of the path, or empty if it is missing. Moves to that version if it is an expected one, and
  // otherwise to the state `superseded`. Errors: those of the storage; nothing has changed then.
  Result<Match> match_version(PathView path, const std::optional<FileInfo>& found);

 private:
  // These three adopt `found` if it matches.
  Result<Match> compare(PathView path, const std::optional<FileInfo>& found);
  Match compare_attributes(const FileInfo& found);
  Result<Match> compare_content(PathView path, const FileInfo& found);
  bool has_expected_attributes(const FileInfo& found) const;
  Result<Bytes> read_version(PathView path, const FileInfo& wanted, const ReadRange& range) const;
  Result<uint64_t> hash_version(PathView path, const FileInfo& wanted) const;
  void adopt(const FileInfo& info, std::optional<uint64_t> content_hash);

  ExportedTree& tree_;
  State state_ = State::absent;
  FileInfo info_ = {.mode = kDefaultFileMode};
  std::string version_;                   // may be empty, because a stat returns only its hash
  std::optional<uint64_t> content_hash_;  // also identifies the result of try_read(), which has no version
  std::optional<Bytes> pinned_;           // lacks what this mount has appended since
  mutable std::atomic<bool> is_gone_{false};
  std::optional<Fingerprint> expected_change_;
  std::vector<Fingerprint> expected_uploads_;
};

}  // namespace ragfs::fuse
