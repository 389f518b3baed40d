// ListingBuilder: builds the listing of one directory from S3 keys.
//
// Each name appears once. If a name is both an object and a prefix of other keys, it is listed as a directory. If that
// object is not empty, ObjectReader::stat() reports a file instead. The entry is then marked `hides_file`, although no
// link is involved, so that the cache does not answer stat() from the listing.
// That object, and any other key that no path reaches, is listed under its unreadable_name().
// Thread-safety: not thread-safe.
#pragma once

#include <string>
#include <string_view>
#include <unordered_map>
#include <vector>

#include "ragfs/backends/s3/keys/key_codec.h"
#include "ragfs/backends/s3/requests/bucket.h"
#include "ragfs/backends/s3/requests/s3_xml.h"
#include "ragfs/base/hash.h"
#include "ragfs/file_system.h"

namespace ragfs::s3 {

class ListingBuilder {
 public:
  explicit ListingBuilder(const KeyCodec& codec) : codec_(codec) {}

  void add_file(const ListedObject& object) {
    FileInfo info{"", object.size, kDefaultFileMode, object.mtime_ns, FileKind::file};
    const ObjectMeta meta{.size = object.size, .mtime_ns = object.mtime_ns, .etag = object.etag};
    if (const std::string version = meta.file_meta().version; !version.empty()) info.version_hash = hash64(version);
    add(object.key, std::move(info));
  }
  // `prefix` ends with '/'.
  void add_directory(std::string_view prefix) {
    add(std::string(prefix.substr(0, prefix.size() - 1)), {"", 0, kDefaultDirMode, 0, FileKind::directory});
  }
  std::vector<FileInfo> build() && { return std::move(entries_); }
  const std::vector<FileInfo>& get() const { return entries_; }

 private:
  struct Origin {
    size_t index;  // in entries_
    std::string key;
  };

  void add(std::string key, FileInfo info) {
    const std::string_view component = std::string_view(key).substr(key.rfind('/') + 1);
    if (is_own_object(info.is_dir() ? std::string(component) + '/' : component)) return;
    std::optional<std::string> name = codec_.name(component);
    info.name = name ? *std::move(name) : unreadable_name(key);
    const auto [it, inserted] = origins_.try_emplace(info.name, Origin{entries_.size(), key});
    if (inserted) return entries_.push_back(std::move(info));
    FileInfo& kept = entries_[it->second.index];
    if (kept.kind == info.kind && (info.is_dir() || key == it->second.key)) return;
    if (info.is_dir() || (!kept.is_dir() && has_precedence(key, it->second.key))) {
      std::swap(kept, info);
      std::swap(it->second.key, key);
    }
    if (kept.is_dir() && info.size == 0) return;  // some programs mark a directory in this way
    kept.hides_file = kept.is_dir();
    info.name = unreadable_name(key);
    entries_.push_back(std::move(info));
  }

  const KeyCodec& codec_;
  std::vector<FileInfo> entries_;
  std::unordered_map<std::string, Origin> origins_;  // by name
};

}  // namespace ragfs::s3
