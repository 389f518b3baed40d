#include "ragfs/mirror/attribute_table.h"

#include <fmt/format.h>

#include <utility>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/mirror/record_file.h"
#include "ragfs/mirror/stored_tree.h"

namespace ragfs {
namespace {

constexpr std::string_view kAttributeFormat = "ragfs-attributes 1";
constexpr uint64_t kHasModeFlag = 0x1000;
constexpr uint64_t kPlaintextFlag = 0x2000;
// A retry folder is the trash folder that a failed removal or overwrite has used, and that its retry uses again. The
// table's file format has no field for it. It is therefore stored as an entry with mode 0, under a key that is not the
// path of any file: this prefix, the hash of the failed path, and then the path of the trash folder.
constexpr std::string_view kRetryKeyPrefix = "/.ragfs-mirror/retry-";

std::string retry_key_of(PathView path) { return fmt::format("{}{:016x}", kRetryKeyPrefix, hash64(path.text())); }

// Returns the path in the backup that a key of the table refers to. That is the key itself, except for a key that
// records the trash folder of a failed attempt (kRetryKeyPrefix): such a key refers to that folder.
PathView subject_of_key(std::string_view key) {
  const PathView path = PathView::from_normal(key);
  if (!key.starts_with(kRetryKeyPrefix)) return path;
  return path.relative_to(PathView::from_normal(key.substr(0, path.prefix_bytes(2))));
}

Result<AttributeFile> decode_attributes(const Bytes& stored) {
  Result<AttributeFile> file = AttributeFile::decode(stored.view());
  if (file) return file;
  return fail(ErrorCode::invalid_data,
              fmt::format("{} in the backup {}; delete it", kMirrorAttributesPath, file.error().message));
}

}  // namespace

Result<AttributeFile> AttributeFile::decode(std::string_view bytes) {
  RAGFS_ASSIGN_OR_RETURN(const RecordFile file, RecordFile::decode(bytes, kAttributeFormat));
  if (file.numbers.size() != file.texts.size() + 1) return fail_damaged_record();
  AttributeFile decoded{.default_file_mode = static_cast<uint32_t>(file.numbers[0] & kCopiedModeBits)};
  for (size_t i = 0; i < file.texts.size(); ++i) {
    RAGFS_RETURN_IF_ERROR(decode_path(file.texts[i]));
    const uint64_t bits = file.numbers[i + 1];
    CopyAttributes& attributes = decoded.by_path[file.texts[i]];
    if ((bits & kHasModeFlag) != 0) attributes.mode = static_cast<uint32_t>(bits & kCopiedModeBits);
    attributes.is_plaintext = (bits & kPlaintextFlag) != 0;
  }
  return decoded;
}

std::string AttributeFile::encode() const {
  RecordFile file{.numbers = {default_file_mode}};
  for (const auto& [path, attributes] : by_path) {
    uint64_t bits = 0;
    if (attributes.mode) bits |= kHasModeFlag | *attributes.mode;
    if (attributes.is_plaintext) bits |= kPlaintextFlag;
    if (bits == 0) continue;
    file.numbers.push_back(bits);
    file.texts.push_back(path);
  }
  return file.encode(kAttributeFormat);
}

Result<AttributeTable::Loaded> AttributeTable::load() {
  const PathView path = PathView::from_normal(kMirrorAttributesPath);
  RAGFS_ASSIGN_OR_RETURN(const std::optional<Bytes> stored, read_if_present(ctx_, raw_, path));
  if (!stored) return Loaded::no_file;
  RAGFS_ASSIGN_OR_RETURN(AttributeFile file, decode_attributes(*stored));
  const MutexLock lock(mutex_);
  file_ = std::move(file);
  return Loaded::from_file;
}

Result<void> AttributeTable::create(uint32_t file_mode) { return update(file_mode & kCopiedModeBits); }

Result<void> AttributeTable::save() { return has_changes() ? update(kDefaultFileMode) : Result<void>(); }

Result<void> AttributeTable::update(uint32_t default_file_mode) {
  AttributeFile file;
  const auto add_changes = [&](const std::optional<Bytes>& stored) -> Result<std::string> {
    file = {.default_file_mode = default_file_mode};
    if (stored) {
      RAGFS_ASSIGN_OR_RETURN(file, decode_attributes(*stored));
    }
    const MutexLock lock(mutex_);
    for (const auto& [path, attributes] : changes_) file.by_path[path] = attributes;
    return file.encode();
  };
  RAGFS_RETURN_IF_ERROR(update_file(ctx_, raw_, PathView::from_normal(kMirrorAttributesPath), add_changes));
  const MutexLock lock(mutex_);
  file_ = std::move(file);
  changes_.clear();
  return {};
}

bool AttributeTable::has_changes() const {
  const MutexLock lock(mutex_);
  return !changes_.empty();
}

CopyAttributes AttributeTable::get(PathView path) const {
  const MutexLock lock(mutex_);
  const auto found = file_.by_path.find(path.text());
  return found == file_.by_path.end() ? CopyAttributes() : found->second;
}

void AttributeTable::set(PathView path, const CopyAttributes& attributes) {
  if (get(path) == attributes) return;
  const std::string key(path.text());
  const MutexLock lock(mutex_);
  file_.by_path[key] = attributes;
  changes_[key] = attributes;
}

void AttributeTable::erase_subtree(PathView root) {
  const MutexLock lock(mutex_);
  for (auto& [path, attributes] : file_.by_path) {
    if (!subject_of_key(path).is_within(root)) continue;
    attributes = {};
    changes_[path] = {};
  }
}

std::optional<Path> AttributeTable::retry_folder(PathView path) const {
  const std::string prefix = fmt::format("{}{}/", retry_key_of(path), kTrashPath);
  const MutexLock lock(mutex_);
  for (auto at = file_.by_path.lower_bound(prefix); at != file_.by_path.end() && at->first.starts_with(prefix); ++at) {
    if (at->second.mode) return Path(subject_of_key(at->first));
  }
  return std::nullopt;
}

void AttributeTable::set_retry_folder(PathView path, const std::optional<Path>& folder) {
  const auto key_of = [&](const Path& used) { return *Path::parse(retry_key_of(path) + used.text()); };
  // Clear the trash folders that were recorded for this path before. There can be several, because concurrent tasks or
  // processes may each have recorded their own.
  while (const std::optional<Path> old = retry_folder(path)) set(key_of(*old), {});
  if (folder) set(key_of(*folder), {.mode = 0});
}

bool AttributeTable::has_retry_folders() const {
  const MutexLock lock(mutex_);
  auto at = file_.by_path.lower_bound(kRetryKeyPrefix);
  for (; at != file_.by_path.end() && at->first.starts_with(kRetryKeyPrefix); ++at) {
    if (at->second.mode) return true;
  }
  return false;
}

uint32_t AttributeTable::implied_mode(const FileInfo& copy) const {
  if (stores_modes(raw_)) return copy.mode & kCopiedModeBits;
  const MutexLock lock(mutex_);
  const uint32_t mode = file_.default_file_mode;
  // The table stores a default mode only for files. For a directory, add the execute bit wherever that mode has the
  // read bit, so that 0640 becomes 0750.
  return copy.is_dir() ? mode | ((mode & 0444) >> 2) : mode;
}

}  // namespace ragfs
