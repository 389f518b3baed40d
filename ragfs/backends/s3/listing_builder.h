// ListingBuilder: builds the listing of one directory from S3 keys.
//
// Each name appears once. If a name is both an object and a prefix of other keys, it is listed as a directory. If that
// object is not empty, S3FileSystem::stat() reports a file instead. The entry is then marked `aliased`, although no
// link is involved, so that the cache does not answer stat() from the listing.
// Keys that do not correspond to a valid path are skipped.
// Thread-safety: not thread-safe.
#pragma once

#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "ragfs/backends/s3/bucket.h"
#include "ragfs/backends/s3/key_codec.h"
#include "ragfs/backends/s3/s3_xml.h"
#include "ragfs/base/hash.h"
#include "ragfs/file_system.h"

namespace ragfs::s3 {

class ListingBuilder {
 public:
  explicit ListingBuilder(const KeyCodec& codec) : codec_(codec) {}

  // `component` is the last component of the key, still encoded.
  void add_file(std::string_view component, const ListedObject& object) {
    const auto name = codec_.name(component);
    if (!name) return;
    FileInfo info{*name, object.size, kDefaultFileMode, object.mtime_ns, FileKind::file};
    const ObjectMeta meta{.size = object.size, .mtime_ns = object.mtime_ns, .etag = object.etag};
    if (const std::string version = meta.file_meta().version; !version.empty()) info.version_hash = hash64(version);
    add(std::move(info));
  }
  void add_directory(std::string_view component) {
    const auto name = codec_.name(component);
    if (name) add({*name, 0, kDefaultDirMode, 0, FileKind::directory});
  }
  std::vector<FileInfo> build() && { return std::move(entries_); }
  const std::vector<FileInfo>& get() const { return entries_; }

 private:
  void add(FileInfo info) {
    const auto [it, inserted] = index_by_name_.emplace(info.name, entries_.size());
    if (inserted) {
      entries_.push_back(std::move(info));
      return;
    }
    FileInfo& existing = entries_[it->second];
    if (existing.kind == info.kind) return;
    const uint64_t object_bytes = std::max(existing.size, info.size);  // a directory's size is 0
    if (info.is_dir()) existing = std::move(info);
    existing.aliased = object_bytes > 0;
  }

  const KeyCodec& codec_;
  std::vector<FileInfo> entries_;
  std::unordered_map<std::string, size_t> index_by_name_;
};

}  // namespace ragfs::s3
