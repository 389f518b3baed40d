// ScanPlan: chooses the listing request that confirms an entry. For that, it remembers the entries that were used
// lately, and where the earlier pages of keys began and ended.
//
// An entry is confirmed by the earlier page that reached it. If there is none, the page starts at the first of these
// places that is not known to be too far away: the root, the entry's scope (scope_length()), its directory, and the
// entry itself. A listing that no single page can confirm is requested with read_dir().
// The plan affects only which reads must wait for the backend, and never what they return.
// Bounds: kMaxUses entries and kMaxPages pages.
// Thread-safety: not thread-safe.
#pragma once

#include <map>
#include <optional>
#include <string>
#include <utility>

#include "ragfs/cache/coherence/confirmations.h"
#include "ragfs/fs/key_lister.h"

namespace ragfs {

// Returns a key that sorts just below `key`, so that a listing that starts after the result includes `key`. If `key` is
// valid UTF-8, so is the result.
std::string key_before(std::string key);

class ScanPlan {
 public:
  static constexpr std::string_view kAboveAllKeys = "\xff";

  // The kind `subtree` stands for a directory in KnownDirectories.
  using Entry = std::pair<Path, ObjectKind>;
  struct Request {
    std::string after;              // the page has the keys above this one
    std::optional<Path> directory;  // if set, the request is a read_dir() instead of a page
    ReadStart last_sent = {};       // empty if that is not known
  };

  // `lister` must outlive this object.
  explicit ScanPlan(const KeyLister& lister) : lister_(lister) {}

  void add_use(const Entry& entry, int64_t time_ns);
  void drop_uses_before(int64_t time_ns);

  // Records that the request for `page`, whose keys are above `after`, was sent at `sent`.
  void add_page(const std::string& after, const KeyPage& page, const ReadStart& sent);
  // Records a read_dir() that was sent at `sent`. With nullopt, `directory` is not requested again while it is in use.
  void add_listing(const Path& directory, const std::optional<ReadStart>& sent);

  // Returns the request that would confirm `entry`, or nullopt if there is none or add_use() has not got the entry.
  std::optional<Request> request_for(const Entry& entry) const;
  // Considers the `count` requests whose entries were used last. Returns one that was last sent before `due_ns`, and
  // that confirms an entry from before that time.
  std::optional<Request> next_due(size_t count, int64_t due_ns) const;

 private:
  static constexpr size_t kMaxUses = 4'096;
  static constexpr size_t kMaxPages = 8'192;

  struct Use {
    // A page confirms the entry if it starts at or below `after`, and reaches `last`.
    std::string after;
    std::string last;
    bool is_escaped = false;  // another program could spell the entry's keys differently
    int64_t first_ns = 0;
    int64_t last_ns = 0;
    std::optional<ReadStart> listed = ReadStart();  // see add_listing()
  };
  struct Page {
    std::string last;
    bool may_omit_keys = false;
    ReadStart sent;
  };
  using Uses = std::map<Entry, Use>;

  std::optional<Request> choose_request(const Uses::value_type& used) const;

  const KeyLister& lister_;
  Uses uses_;
  std::map<std::string, Page> pages_;  // by the key after which they start
};

}  // namespace ragfs
