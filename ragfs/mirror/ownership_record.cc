#include "ragfs/mirror/ownership_record.h"

#include <fmt/format.h>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/mirror/record_file.h"

namespace ragfs {
namespace {

constexpr std::string_view kOwnershipFormat = "ragfs-mirror 2";
// Release 0.3 wrote this version. Its rules are the same, but its header has only the primary's ID.
constexpr std::string_view kFirstOwnershipFormat = "ragfs-mirror 1";

Result<BackupHeader> decode_backup_header(const std::vector<uint64_t>& numbers, std::string_view format) {
  if (format == kFirstOwnershipFormat) {
    if (numbers.size() != 1) return fail_damaged_record();
    return BackupHeader{.primary_id = numbers[0]};
  }
  if (numbers.size() != 7) return fail_damaged_record();
  if (numbers[3] > static_cast<uint64_t>(BackupRole::promoted)) return fail_damaged_record();
  return BackupHeader{.primary_id = numbers[0],
                      .backup_id = numbers[1],
                      .generation = numbers[2],
                      .role = static_cast<BackupRole>(numbers[3]),
                      .held_at_ns = static_cast<int64_t>(numbers[4]),
                      .lost_files = numbers[5],
                      .taken_over_at_ns = static_cast<int64_t>(numbers[6])};
}

}  // namespace

std::string OwnershipRecord::encode() const {
  RecordFile file{.numbers = {header.primary_id, header.backup_id, header.generation,
                              static_cast<uint64_t>(header.role), static_cast<uint64_t>(header.held_at_ns),
                              header.lost_files, static_cast<uint64_t>(header.taken_over_at_ns)}};
  for (const auto& [path, owned] : rules_) file.texts.push_back((owned ? '+' : '-') + path);
  return file.encode(kOwnershipFormat);
}

Result<OwnershipRecord> OwnershipRecord::decode(std::string_view bytes) {
  const std::string_view format = bytes.starts_with(kFirstOwnershipFormat) ? kFirstOwnershipFormat : kOwnershipFormat;
  RAGFS_ASSIGN_OR_RETURN(const auto file, RecordFile::decode(bytes, format));
  OwnershipRecord record;
  RAGFS_ASSIGN_OR_RETURN(record.header, decode_backup_header(file.numbers, format));
  for (const std::string_view rule : file.texts) {
    if (!rule.starts_with('+') && !rule.starts_with('-')) return fail_damaged_record();
    RAGFS_ASSIGN_OR_RETURN(const Path path, decode_path(rule.substr(1)));
    if (path.view().is_root() || !record.is_shared(path.view().parent())) return fail_damaged_record();
    record.rules_.emplace(path.text(), rule.starts_with('+'));
  }
  return record;
}

Result<OwnershipRecord> decode_ownership_record(const std::optional<Bytes>& stored) {
  if (!stored) return OwnershipRecord();
  Result<OwnershipRecord> record = OwnershipRecord::decode(stored->view());
  if (record) return record;
  return fail(ErrorCode::invalid_data,
              fmt::format("{} in the backup {}; delete it", kMirrorRecordPath, record.error().message));
}

Result<OwnershipRecord> read_ownership_record(const Context& ctx, FileSystem& backup) {
  RAGFS_ASSIGN_OR_RETURN(const auto stored, read_if_present(ctx, backup, PathView::from_normal(kMirrorRecordPath)));
  return decode_ownership_record(stored);
}

PathView OwnershipRecord::boundary(PathView path) const {
  while (!is_shared(path.parent())) path = path.parent();
  return path;
}

bool OwnershipRecord::owns(PathView path) const {
  const auto rule = rules_.find(boundary(path).text());
  return rule != rules_.end() && rule->second;
}

bool OwnershipRecord::is_shared(PathView path) const {
  const auto rule = rules_.find(path.text());
  return path.is_root() || (rule != rules_.end() && !rule->second);
}

std::vector<Path> OwnershipRecord::owned_roots(PathView dir) const {
  const std::string prefix = dir.is_root() ? "/" : fmt::format("{}/", dir.text());
  std::vector<Path> roots;
  for (auto rule = rules_.lower_bound(prefix); rule != rules_.end() && rule->first.starts_with(prefix); ++rule) {
    if (rule->second) roots.emplace_back(PathView::from_normal(rule->first));
  }
  return roots;
}

bool OwnershipRecord::erase_rules(PathView path) {
  if (path.is_root() || !is_shared(path.parent())) return false;
  const std::string text(path.text());
  rules_.erase(text);
  rules_.erase(rules_.lower_bound(text + '/'), rules_.lower_bound(text + '0'));  // '0' is the character after '/'
  return true;
}

void OwnershipRecord::set_owned(PathView path, bool owned) {
  if (erase_rules(path) && owned) rules_.emplace(path.text(), true);
}

void OwnershipRecord::set_shared(PathView path) {
  if (erase_rules(path)) rules_.emplace(path.text(), false);
}

}  // namespace ragfs
