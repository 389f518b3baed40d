// OwnershipRecord: says which primary a backup belongs to, and which of its paths the mirror may replace or remove.
//
// The record is a list of rules. A rule marks either a subtree as owned by the mirror, or a directory as shared with
// other programs. The root is always shared. If an entry of a shared directory has no rule, it is "unrelated", and the
// mirror leaves it alone. docs/internals/formats.md describes the encoding.
// Thread safety: a value type.
#pragma once

#include <cstdint>
#include <map>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

enum class BackupRole : uint8_t {
  backup = 0,
  promoting = 1,  // the promotion has begun: mirrors get no new lease, but an earlier lease may still be valid
  promoted = 2,
};

// Times are since 1970-01-01 UTC.
struct BackupHeader {
  uint64_t primary_id = 0;  // 0 if there is no record, and after a promotion
  uint64_t backup_id = 0;   // random; 0 if primary_id is 0
  uint64_t generation = 0;  // see BackupLease
  BackupRole role = BackupRole::backup;
  int64_t held_at_ns = 0;        // when a large loss of files was found; 0 = no hold (see reconciler.h)
  uint64_t lost_files = 0;       // the number of files in that loss
  int64_t taken_over_at_ns = 0;  // when the mirror took over existing data; another program wrote the older copies
  friend bool operator==(const BackupHeader&, const BackupHeader&) = default;
};

class OwnershipRecord {
 public:
  // Errors: invalid_data.
  static Result<OwnershipRecord> decode(std::string_view bytes);
  std::string encode() const;

  // Whether the copies of lost files and the trash are kept until an operator decides.
  bool is_held() const { return header.held_at_ns != 0; }

  // Whether the mirror owns `path` and everything below it.
  bool owns(PathView path) const;
  bool is_shared(PathView path) const;
  // False for unrelated data. In a backup that no mirror has claimed, all data counts as copies.
  bool is_restorable(PathView path) const { return header.primary_id == 0 || owns(path) || is_shared(path); }
  // Returns the longest prefix of `path` whose parent is a shared directory. The rule for that prefix, if there is one,
  // decides whether `path` is owned.
  PathView boundary(PathView path) const;
  // The owned entries of the shared directories at and below `dir`.
  std::vector<Path> owned_roots(PathView dir = {}) const;

  // Both replace all rules at and below `path`. They do nothing unless the parent of `path` is a shared directory.
  void set_owned(PathView path, bool owned);
  void set_shared(PathView path);

  friend bool operator==(const OwnershipRecord&, const OwnershipRecord&) = default;

  BackupHeader header;

 private:
  // Erases the rules at and below `path`. Returns false if `path` cannot have a rule, because it is the root or its
  // parent is not shared.
  bool erase_rules(PathView path);

  std::map<std::string, bool, std::less<>> rules_;  // by path; true = owned, false = shared
};

// Both return an empty record if the backup has none. Errors: invalid_data, with advice; those of the storage.
Result<OwnershipRecord> decode_ownership_record(const std::optional<Bytes>& stored);
Result<OwnershipRecord> read_ownership_record(const Context& ctx, FileSystem& backup);

}  // namespace ragfs
