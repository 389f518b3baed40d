// PageConfirmer: turns pages of keys into the Confirmations of a mount.
//
// A file is confirmed with the stamp of its page. A listing is confirmed if consecutive pages have covered all keys
// below its directory, with the stamp of the first of these pages. A mutation during the later ones thus invalidates
// it. Bounds: one element per ancestor of the last key, however large the directories are. Thread-safety: not
// thread-safe.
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
    size_t uses = 0;  // objects whose previous confirmation has served a read
    std::vector<Listing> listings;
    bool is_full = false;  // a bulk confirmation found no space
  };

  // With `bulk`, all pages have the stamp that was passed to Confirmations::reset_bulk().
  enum class Mode : uint8_t { scan, bulk };

  explicit PageConfirmer(const MountCacheState& mount, Mode mode = Mode::scan) : mount_(mount), mode_(mode) {}

  // `page` is the result of KeyLister::list_keys(after), and `start` the moment before that call.
  Outcome add_page(const std::string& after, const KeyPage& page, const ReadStart& start);
  // The same for the result of read_dir().
  Outcome add_listing(PathView directory, std::span<const FileInfo> entries, const ReadStart& start);

 private:
  struct OpenDirectory {
    Path path;
    ReadStart start;
    bool is_complete = false;  // no key below it has been missed
    ListingVersion version = {};
  };

  void open_directories(const ListedKey& listed, const std::string& after, const KeyPage& page, const ReadStart& start);
  void close_directory();
  void confirm_file(PathView directory, const FileInfo& file, const ReadStart& start);
  void confirm_listing(PathView directory, const ListingVersion& version, const ReadStart& start);
  // Returns whether the previous confirmation was used.
  bool confirm(PathView path, ObjectKind kind, uint64_t version_hash, const ReadStart& start);

  const MountCacheState& mount_;
  const Mode mode_;
  std::vector<OpenDirectory> open_;  // the directories above the last key, from the root down
  std::string next_after_;           // of the last page
  Outcome outcome_;                  // of the running call
};

}  // namespace ragfs
