// StoredFile: the version of a file in the storage that a File is based on. Its reads return the data of that version
// or fail; they never return the data of another writer.
//
// A small file is *pinned* while it is open: its data is held in memory, so it stays readable after another writer has
// replaced it. A large file is read in ranges, and each request names the wanted version.
// A rename, a change of attributes or a failed upload may give the file a new version without telling us that version.
// The caller therefore describes the expected result with a Fingerprint. match_version() later uses the Fingerprint to
// decide whether the version in the storage is our own or another writer's.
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
// Compares the versions of `a` and `b`. If either version is unknown, compares the size, time and mode instead.
bool is_same_version(const FileInfo& a, const FileInfo& b);
// What an open must verify for a large file: only that its version is known, or also that the cache or the backend can
// still deliver that version up to its end.
enum class OpenCheck : uint8_t { version_known, readable_to_end };
// Reads the data that StoredFile::open() needs: all of a small file, or only the first byte and the version of a large
// file. An encrypted mount always reads the whole file. `size` is the expected size of the file, in bytes.
Result<FileContent> read_for_open(ExportedTree& tree, PathView path, uint64_t size, OpenCheck check);
// Returns hash64() of all data.
Result<uint64_t> hash_of(const DataSource& source, uint64_t part_bytes = 16 << 20);

// Describes the file that one of our own requests is expected to leave in the backend, so that we can later recognize
// that file as ours.
struct Fingerprint {
  uint64_t size = 0;
  std::optional<uint64_t> content_hash = {};
  std::optional<int64_t> mtime_ns = {};  // compared only if the contents cannot be compared by their hash
  friend bool operator==(const Fingerprint&, const Fingerprint&) = default;
};

class StoredFile {
 public:
  enum class State : uint8_t {
    absent,      // a new file before its first upload
    current,     // the storage still has this version, as far as this mount knows
    unnamed,     // our write has succeeded, but the backend did not return the new version
    superseded,  // another writer has replaced, moved or removed the file
  };
  // Whether a version that was found in the storage has this file's data. `probable` means that only the attributes
  // could be compared.
  enum class Match : uint8_t { certain, probable, none };

  // `info` is the result of a stat, or empty for a new file. `tree` must outlive the object.
  StoredFile(ExportedTree& tree, const std::optional<FileInfo>& info);

  State state() const { return state_; }
  const FileInfo& info() const { return info_; }
  const std::optional<uint64_t>& content_hash() const { return content_hash_; }
  bool is_pinned() const { return pinned_.has_value(); }

  // Errors of open(), read(), version() and learn_content_hash(): stale_handle if the storage no longer has this
  // version, and any error of the storage.

  // Prepares for read(): loads all of a small file into memory, or learns the version of a large file.
  Result<void> open(PathView path, OpenCheck check);
  Result<Bytes> read(PathView path, uint64_t offset, uint64_t size) const;
  // Returns the version string that a conditional write needs (VersionCondition). Asks the storage if it is not known.
  Result<std::string> version(PathView path);
  // Makes content_hash() available. Reads the whole file, unless the hash is already known.
  Result<void> learn_content_hash(PathView path);
  // Like open(), but uses `content`, a result of read_for_open(), instead of reading. Returns false if `content`
  // belongs to another version.
  bool accept(const FileContent& content);
  void unpin() { pinned_.reset(); }

  // Records the version that our own write has produced, which `meta` gives, as the current one. If the backend has not
  // returned a version, the state becomes `unnamed`. The next match_version() then recognizes our version by the size
  // and hash in `written`. The exception is an unencrypted backend in this process's memory, which may have no versions
  // at all; its state becomes `current`.
  void on_written(PathView path, const FileMeta& meta, const Fingerprint& written);
  void on_superseded() { state_ = State::superseded; }

  // Announces a change that keeps the file's data, such as a rename. The next match_version() accepts a version that
  // fits `result` as our own, and then forgets this expectation.
  void expect_change(const Fingerprint& result) { expected_change_ = result; }
  bool expects_change() const { return expected_change_.has_value(); }
  // Announces that a failed upload may have been applied, or may still be applied later. Until the next on_written(),
  // match_version() accepts a version that fits `result` as our own.
  void expect_upload(const Fingerprint& result);
  bool expects_upload() const { return !expected_uploads_.empty(); }
  // Decides whether the path still has our file. `found` is a stat of the path, or empty if the path is missing. The
  // file is ours if `found` is the known version, the expected result of one of our requests, or a version with
  // unchanged data; `found` then becomes the known version. Otherwise the state becomes `superseded` (changed by
  // another writer), except for a new file whose path is still missing.
  // Errors: those of the backend; the object is then unchanged.
  Result<Match> match_version(PathView path, const std::optional<FileInfo>& found);

 private:
  // The three compare functions decide whether `found`, the version in the backend, is still our file. If so, they
  // record it as the current version.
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
  // The version string. It may be empty, because a stat returns only a hash of the version.
  std::string version_;
  // The hash of the data. ExportedTree::try_read() returns cached data without its version, so open() compares that
  // data with this hash to learn whether it is still the data of this version.
  std::optional<uint64_t> content_hash_;
  // The data of a small or encrypted file, which is held in memory while the file is open. It does not include the
  // bytes that this mount has appended since the data was read.
  std::optional<Bytes> pinned_;
  mutable std::atomic<bool> is_gone_{false};
  std::optional<Fingerprint> expected_change_;
  std::vector<Fingerprint> expected_uploads_;
};

}  // namespace ragfs::fuse
