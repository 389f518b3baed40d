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
  struct Listing {
    Path directory;
    bool was_used = false;
  };
  struct Outcome {
    size_t uses = 0;  // the number of confirmed objects whose previous confirmation has served a read
    std::vector<Listing> listings;
    bool is_full = false;  // a bulk confirmation could not be added, because their table is full
  };

  // `bulk` is for a scan of the whole tree. All its pages share the stamp that was passed to
  // Confirmations::reset_bulk().
  enum class Mode : uint8_t { scan, bulk };

  explicit PageConfirmer(const MountCacheState& mount, Mode mode = Mode::scan) : mount_(mount), mode_(mode) {}

  // Confirms the files in `page`, and the listings that it completes. `page` is the result of
  // KeyLister::list_keys(after), and `start` has the stamp and time from just before that call.
  Outcome add_page(const std::string& after, const KeyPage& page, const ReadStart& start);
  // Confirms the listing of `directory` and the files in it. `entries` is the result of a read_dir() that began at
  // `start`.
  Outcome add_listing(PathView directory, std::span<const FileInfo> entries, const ReadStart& start);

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
  // Adds a confirmation. Returns true if the object's previous confirmation has served a read.
  bool confirm(PathView path, ObjectKind kind, uint64_t version_hash, const ReadStart& start);

  const MountCacheState& mount_;
  const Mode mode_;
  std::vector<OpenDirectory> open_;  // the directories above the last key, from the root down
  std::string next_after_;           // KeyPage::next_after of the previous page
  Outcome outcome_;                  // collects the result of the running add_page() or add_listing()
};

}  // namespace ragfs
