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
  // The backup is becoming a primary. Mirrors get no new lease to change it, but an earlier lease may still be valid.
  promoting = 1,
  promoted = 2,
};

// Times are since 1970-01-01 UTC.
struct BackupHeader {
  // The random ID of the backup's primary. It is 0 if the backup has no ownership record, or has itself become a
  // primary.
  uint64_t primary_id = 0;
  uint64_t backup_id = 0;  // the backup's own random ID; 0 if primary_id is 0, and in a record of release 0.3
  // A counter that the primary stores too. A lower value in the primary reveals that the primary was rolled back.
  uint64_t generation = 0;
  BackupRole role = BackupRole::backup;
  // When a large loss of files in the primary was found. Their copies are then kept until an operator decides (a
  // "hold"). 0 means that there is no hold.
  int64_t held_at_ns = 0;
  uint64_t lost_files = 0;  // the number of lost files whose copies are being kept
  // When the mirror took over a backup that already held data. Another program wrote the copies that are older.
  int64_t taken_over_at_ns = 0;
  friend bool operator==(const BackupHeader&, const BackupHeader&) = default;
};

class OwnershipRecord {
 public:
  // Errors: invalid_data.
  static Result<OwnershipRecord> decode(std::string_view bytes);
  std::string encode() const;

  // Whether the backup is on hold after a large loss of files in the primary. The copies of those files and the trash
  // are then kept until an operator decides.
  bool is_held() const { return header.held_at_ns != 0; }

  // Whether the mirror owns `path` and everything below it.
  bool owns(PathView path) const;
  bool is_shared(PathView path) const;
  // Whether `path` holds copies, and not another program's data. If the backup has no primary, all its data counts as
  // copies.
  bool is_restorable(PathView path) const { return header.primary_id == 0 || owns(path) || is_shared(path); }
  // Returns the prefix of `path` whose rule decides whether the mirror owns `path`. This is the first component that is
  // not a directory shared with other programs, or `path` itself if there is none. If only "/" and "/a" are shared, the
  // boundary of "/a/b/c" is "/a/b". If the record has no rule for the boundary, `path` is not owned.
  PathView boundary(PathView path) const;
  // Returns the paths below `dir` that the record lists as owned. The mirror owns the whole subtree of each.
  std::vector<Path> owned_roots(PathView dir = {}) const;

  // set_owned() records whether the mirror owns `path`. set_shared() records `path` as a directory that the mirror
  // shares with other programs. Both replace all rules at and below `path`. Both do nothing unless the parent of `path`
  // is shared, because only the entries of a shared directory can have rules.
  void set_owned(PathView path, bool owned);
  void set_shared(PathView path);

  friend bool operator==(const OwnershipRecord&, const OwnershipRecord&) = default;

  BackupHeader header;

 private:
  // Erases the rules at and below `path`. Returns false if `path` cannot have a rule, because it is the root or its
  // parent is not shared.
  bool erase_rules(PathView path);

  // The rule for each path: true = the mirror owns the subtree; false = the directory is shared with other programs.
  std::map<std::string, bool, std::less<>> rules_;
};

// Both functions return an empty record if the backup has none.
// Errors: invalid_data if the record is damaged, with advice for the operator in its message; those of the storage.
Result<OwnershipRecord> decode_ownership_record(const std::optional<Bytes>& stored);
Result<OwnershipRecord> read_ownership_record(const Context& ctx, FileSystem& backup);

}  // namespace ragfs
