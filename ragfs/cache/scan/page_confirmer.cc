#include "ragfs/cache/scan/page_confirmer.h"

#include <algorithm>

namespace ragfs {

void PageConfirmer::add_page(const std::string& after, const KeyPage& page, const ReadStart& start) {
  if (open_.empty() || after != next_after_ || page.may_omit_keys) {
    open_.clear();
    open_.push_back({Path(), start, after.empty() && !page.may_omit_keys});
  }
  for (const ListedKey& listed : page.keys) {
    while (!listed.directory.view().is_within(open_.back().path)) close_directory();
    open_directories(listed, after, page, start);
    if (listed.info.kind == FileKind::other) open_.back().is_complete = false;
    if (listed.info.kind != FileKind::file) continue;
    open_.back().version.add(listed.info);
    confirm_file(listed.directory, listed.info, start);
  }
  next_after_ = page.next_after;
  while (next_after_.empty() && !open_.empty()) close_directory();
}

void PageConfirmer::open_directories(const ListedKey& listed, const std::string& after, const KeyPage& page,
                                     const ReadStart& start) {
  const PathView deepest = listed.directory;
  for (size_t depth = 1, key_bytes = 0; open_.back().path.view() != deepest; ++depth) {
    key_bytes = listed.key.find('/', key_bytes) + 1;
    if (depth < open_.size()) continue;
    const PathView path = PathView::from_normal(deepest.text().substr(0, deepest.prefix_bytes(depth)));
    const std::string file_key = listed.key.substr(0, key_bytes - 1);
    open_.back().version.add({.name = std::string(path.name()), .mode = kDefaultDirMode, .kind = FileKind::directory});
    // If a name in the path had to be encoded to form the object key, another program may have encoded it differently.
    // The directory could then have further keys outside the listed pages, so these pages cannot revalidate its
    // listing.
    const bool has_all_keys = !page.may_omit_keys && file_key == path.text().substr(1);
    open_.push_back({Path(path), start, has_all_keys && after < file_key + '/'});
    if (has_all_keys && after < file_key && !std::ranges::binary_search(page.keys, file_key, {}, &ListedKey::key)) {
      confirm(path, ObjectKind::subtree, Confirmations::kIsDirectory, start);
    }
  }
}

void PageConfirmer::close_directory() {
  const OpenDirectory& directory = open_.back();
  if (directory.is_complete) confirm_listing(directory.path, directory.version, directory.start);
  open_.pop_back();
}

void PageConfirmer::add_listing(PathView directory, std::span<const FileInfo> entries, const ReadStart& start) {
  for (const FileInfo& entry : entries) {
    if (entry.kind == FileKind::file) confirm_file(directory, entry, start);
  }
  confirm_listing(directory, ListingVersion(entries), start);
}

void PageConfirmer::confirm_file(PathView directory, const FileInfo& file, const ReadStart& start) {
  if (const Result<Path> path = Path::join(directory, file.name); path && file.is_cacheable()) {
    confirm(*path, ObjectKind::file, file.version_hash, start);
  }
}

void PageConfirmer::confirm_listing(PathView directory, const ListingVersion& version, const ReadStart& start) {
  confirm(directory, ObjectKind::listing, hash64(version.text()), start);
}

void PageConfirmer::confirm(PathView path, ObjectKind kind, uint64_t version_hash, const ReadStart& start) {
  if (!mount_.serves(path, kind)) return;
  const CachePath target = mount_.cache_path(path);
  if (mode_ == Mode::scan) return target.confirmations->add_scanned(target, kind, version_hash, start);
  if (!target.confirmations->add_bulk(target, kind, version_hash)) is_full_ = true;
}

}  // namespace ragfs
