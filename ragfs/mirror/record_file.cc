#include "ragfs/mirror/record_file.h"

#include <fmt/format.h>

#include <charconv>

#include "ragfs/base/backoff.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"

namespace ragfs {
namespace {

// Returns false if another process has changed the file first.
Result<bool> compare_and_swap_file(const Context& ctx, FileSystem& files, PathView path,
                                   const std::optional<Bytes>& expected, std::string_view replacement) {
  if (!expected) {
    RAGFS_RETURN_IF_ERROR(files.ensure_parent_dirs(ctx, path, kDefaultDirMode));
    const Result<WriteResult> created = files.write(ctx, path, replacement, 0, WriteFlag::create_new);
    if (!created && created.error().code != ErrorCode::already_exists) return std::unexpected(created.error());
    return created.has_value();
  }
  Result<bool> swapped = files.compare_and_write(ctx, path, expected->view(), replacement);
  if (swapped.has_value()) return swapped;
  if (swapped.error().code == ErrorCode::would_block) return false;
  if (swapped.error().code != ErrorCode::not_supported) return swapped;
  // This storage has no compare-and-swap. Use a plain write, so that mirroring still works with such storage. If the
  // write overwrites a concurrent update, the mirror may later refuse to work, but no data is lost.
  RAGFS_RETURN_IF_ERROR(files.write(ctx, path, replacement, 0, WriteFlag::create));
  return true;
}

Result<void> make_durable(const Context& ctx, FileSystem& files, PathView path) {
  if (files.traits().guarantees.durability == Durability::sync) return {};
  Result<void> synced = files.sync(ctx, path);
  if (!synced && synced.error().code == ErrorCode::not_supported) return {};
  return synced;
}

}  // namespace

std::string RecordFile::encode(std::string_view format) const {
  std::string bytes(format);
  for (const uint64_t number : numbers) bytes += fmt::format(" {:016x}", number);
  bytes += '\n';
  for (const std::string& text : texts) bytes += text + '\0';
  return bytes + fmt::format("{:016x}\n", hash64(bytes));
}

Result<RecordFile> RecordFile::decode(std::string_view bytes, std::string_view format) {
  constexpr size_t kNumberBytes = 17;  // a space and 16 digits
  if (bytes.size() > kMaxBytes || !bytes.starts_with(format)) return fail_damaged_record();
  RecordFile file;
  std::string_view rest = bytes.substr(format.size());
  for (; rest.size() >= kNumberBytes && rest.starts_with(' '); rest.remove_prefix(kNumberBytes)) {
    (void)std::from_chars(rest.data() + 1, rest.data() + kNumberBytes, file.numbers.emplace_back(), 16);
  }
  if (!rest.starts_with('\n')) return fail_damaged_record();
  rest.remove_prefix(1);
  for (size_t end = rest.find('\0'); end != std::string_view::npos; end = rest.find('\0')) {
    file.texts.emplace_back(rest.substr(0, end));
    rest.remove_prefix(end + 1);
  }
  // Encoding the result again and comparing it with the input validates both the digits and the checksum.
  if (file.encode(format) != bytes) return fail_damaged_record();
  return file;
}

std::unexpected<Error> fail_damaged_record() {
  return fail(ErrorCode::invalid_data, "is damaged, or has an unsupported version");
}

Result<Path> decode_path(std::string_view text) {
  if (!PathView::is_normal(text)) return fail_damaged_record();
  return Path(PathView::from_normal(text));
}

Result<std::optional<Bytes>> read_if_present(const Context& ctx, FileSystem& files, PathView path) {
  Result<Bytes> bytes = files.read(ctx, path, 0, 0);
  if (bytes) return std::optional(*std::move(bytes));
  if (is_absence(bytes.error().code)) return std::optional<Bytes>();
  return std::unexpected(std::move(bytes.error()));
}

Result<bool> swap_file(const Context& ctx, FileSystem& files, PathView path, const std::optional<Bytes>& expected,
                       std::string_view replacement) {
  RAGFS_ASSIGN_OR_RETURN(const bool is_swapped, compare_and_swap_file(ctx, files, path, expected, replacement));
  if (is_swapped) RAGFS_RETURN_IF_ERROR(make_durable(ctx, files, path));
  return is_swapped;
}

Result<void> update_file(const Context& ctx, FileSystem& files, PathView path, const FileEdit& edit) {
  constexpr int kMaxSwapAttempts = 30;
  Backoff backoff(5, 200);
  for (int attempt = 0; attempt < kMaxSwapAttempts && !ctx.should_stop(); ++attempt) {
    RAGFS_ASSIGN_OR_RETURN(const std::optional<Bytes> stored, read_if_present(ctx, files, path));
    RAGFS_ASSIGN_OR_RETURN(const std::string edited, edit(stored));
    if (stored && stored->view() == edited) return {};
    if (edited.size() > RecordFile::kMaxBytes) {
      return fail(ErrorCode::too_large, fmt::format("{} has too many entries; split the mount", path.text()));
    }
    RAGFS_ASSIGN_OR_RETURN(const bool is_swapped, swap_file(ctx, files, path, stored, edited));
    if (is_swapped) return {};
    sleep_until(Deadline::earlier(ctx.deadline, Deadline::in_ns(backoff.next_ns())));
  }
  return fail(ErrorCode::would_block, fmt::format("{}: too many concurrent modifications", path.text()));
}

}  // namespace ragfs
