// Entries: the listing of one directory, put together from keys.
//
// A name comes once, also where one key is an object and the beginning of others (then it is a directory, and `aliased`
// tells a cache not to answer for it from the listing). Keys that no path leads to are left out.
// Thread-safety: belongs to one thread.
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

class Entries {
 public:
  explicit Entries(const KeyCodec& codec) : codec_(codec) {}

  // `component` is the last one of the key, as it stands there.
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
  bool empty() const { return entries_.empty(); }
  std::vector<FileInfo> take() && { return std::move(entries_); }
  const std::vector<FileInfo>& get() const { return entries_; }

 private:
  void add(FileInfo info) {
    const auto [at, fresh] = places_.emplace(info.name, entries_.size());
    if (fresh) {
      entries_.push_back(std::move(info));
      return;
    }
    FileInfo& known = entries_[at->second];
    if (known.kind == info.kind) return;
    const uint64_t object_bytes = std::max(known.size, info.size);  // a directory has none
    if (info.is_dir()) known = std::move(info);
    known.aliased = object_bytes > 0;
  }

  const KeyCodec& codec_;
  std::vector<FileInfo> entries_;
  std::unordered_map<std::string, size_t> places_;
};

}  // namespace ragfs::s3
