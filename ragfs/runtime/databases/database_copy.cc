#include "ragfs/runtime/databases/database_copy.h"

#include <fmt/format.h>

#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/mirror/record_file.h"

namespace ragfs {
namespace {

// A change of the encoding needs a new version here, and a new sample in tests/formats.
constexpr std::string_view kDatabaseCopyFormat = "ragfs-database 1";
constexpr size_t kDatabaseCopyNumbers = 4;
// Each number takes 17 bytes, as does the checksum that follows the newline.
constexpr size_t kDatabaseHeaderBytes = kDatabaseCopyFormat.size() + (kDatabaseCopyNumbers + 1) * 17 + 1;
static_assert(kDatabaseHeaderBytes == 102);

Result<DatabaseCopy> decode_plain_database_copy(std::string_view plain) {
  RAGFS_ASSIGN_OR_RETURN(const RecordFile header,
                         RecordFile::decode(plain.substr(0, kDatabaseHeaderBytes), kDatabaseCopyFormat));
  if (header.numbers.size() != kDatabaseCopyNumbers) return fail_damaged_record();
  const std::string_view bytes = plain.substr(kDatabaseHeaderBytes);
  if (hash64(bytes) != header.numbers[3]) return fail_damaged_record();
  Result<DatabaseImage> image = DatabaseImage::inspect(std::string(bytes));
  if (!image && image.error().code == ErrorCode::invalid_data) return fail_damaged_record();
  RAGFS_RETURN_IF_ERROR(image);
  return DatabaseCopy{.copy_id = header.numbers[0],
                      .generation = header.numbers[1],
                      .copied_at_ns = static_cast<int64_t>(header.numbers[2]),
                      .image = *std::move(image)};
}

}  // namespace

Result<DatabaseCopy> DatabaseCopy::decode(std::string_view stored, const KeyRing* keys) {
  if (keys == nullptr) return decode_plain_database_copy(stored);
  RootKeyId root = 0;
  const Result<Bytes> plain = keys->open({&kSystemAccount, 1}, stored, &root);
  if (!plain) return fail(ErrorCode::invalid_data, "is damaged, or was encrypted with another root key");
  RAGFS_ASSIGN_OR_RETURN(DatabaseCopy copy, decode_plain_database_copy(plain->view()));
  copy.has_old_key = root != keys->sealing_key();
  return copy;
}

Result<std::string> DatabaseCopy::encode(const KeyRing* keys) const {
  const RecordFile header{.numbers = {copy_id, generation, static_cast<uint64_t>(copied_at_ns), hash64(image.bytes)}};
  std::string plain = header.encode(kDatabaseCopyFormat) + image.bytes;
  if (keys == nullptr) return plain;
  return keys->seal(kSystemAccount, plain, keys->sealing_key());
}

Path database_copy_path(std::string_view name, PathView folder) {
  return *Path::parse(fmt::format("{}{}/databases/{}", folder.is_root() ? "" : folder.text(), kMirrorStatePath, name));
}

Result<StoredDatabase> read_stored_database(const Context& ctx, FileSystem& raw, const KeyRing* keys, PathView path) {
  StoredDatabase stored;
  RAGFS_ASSIGN_OR_RETURN(stored.bytes, read_if_present(ctx, raw, path));
  if (!stored.bytes) return stored;
  Result<DatabaseCopy> copy = DatabaseCopy::decode(stored.bytes->view(), keys);
  if (!copy && copy.error().code != ErrorCode::invalid_data) return std::unexpected(copy.error());
  if (copy) {
    stored.copy = *std::move(copy);
  } else {
    stored.damage = copy.error().message;
  }
  return stored;
}

}  // namespace ragfs
