// PageConfirmer: adds the versions that pages of listed keys show to the Confirmations of a mount.
//
// A confirmation records that the backend had a certain version of an object at a certain stamp (confirmations.h). A
// file is confirmed with the stamp of its page. The listing of a directory is confirmed once consecutive pages have
// covered all keys below that directory. It gets the stamp of the first of these pages, so that a mutation during the
// later pages invalidates the confirmation.
// Bounds: it keeps one element per ancestor of the last key, however large the directories are.
// Thread-safety: not thread-safe.
#pragma once

#include <optional>
#include <string>
#include <vector>

#include "ragfs/cache/mount_cache_state.h"
#include "ragfs/cache/scan/listing_version.h"
#include "ragfs/fs/key_lister.h"

namespace ragfs {

class PageConfirmer {
 public:
  // Says which stamp the listed versions get when they are recorded in Confirmations.
  // - `scan`: each version gets the stamp from just before the request for its page.
  // - `bulk`, for a scan of the whole tree: all versions share the stamp that was passed to
  //   Confirmations::reset_bulk().
  enum class Mode : uint8_t { scan, bulk };

  explicit PageConfirmer(const MountCacheState& mount, Mode mode = Mode::scan) : mount_(mount), mode_(mode) {}

  // Records the versions of the files in `page`, so that cached entries with these versions count as revalidated. Does
  // the same for the listing of each directory whose keys have now all been seen, in this page or in consecutive pages
  // that end with it. `page` is the result of KeyLister::list_keys(after), and `start` has the stamp and time from just
  // before that call.
  void add_page(const std::string& after, const KeyPage& page, const ReadStart& start);
  // Records the versions of the listing of `directory` and of the files in it, so that cached entries with these
  // versions count as revalidated. `entries` is the result of a read_dir() that began at `start`.
  void add_listing(PathView directory, std::span<const FileInfo> entries, const ReadStart& start);
  // True if a scan of the whole tree could not record a version, because the table for its confirmations is full.
  bool is_full() const { return is_full_; }

 private:
  struct OpenDirectory {
    Path path;
    ReadStart start;
    bool is_complete = false;  // true if the pages so far have skipped no key below this directory
    ListingVersion version = {};
  };

  void open_directories(const ListedKey& listed, const std::string& after, const KeyPage& page, const ReadStart& start);
  void close_directory();
  void confirm_file(PathView directory, const FileInfo& file, const ReadStart& start);
  void confirm_listing(PathView directory, const ListingVersion& version, const ReadStart& start);
  // Records in Confirmations that the backend had this version of `path` at `start`.
  void confirm(PathView path, ObjectKind kind, uint64_t version_hash, const ReadStart& start);

  const MountCacheState& mount_;
  const Mode mode_;
  std::vector<OpenDirectory> open_;  // the directories that contain the last listed key, from the root down
  std::string next_after_;           // the key at which the previous page ended
  bool is_full_ = false;
};

}  // namespace ragfs
