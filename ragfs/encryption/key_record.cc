#include "ragfs/encryption/key_record.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <charconv>
#include <string>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"

namespace ragfs {
namespace {

constexpr std::string_view kKeyLinePrefix = "root_key_id ";

}  // namespace

Result<std::vector<RootKeyId>> KeyRecord::keys_in(std::string_view sealed_guard) const {
  const std::array<std::string_view, 2> accounts = {kSystemAccount, guard_.view().name()};
  std::vector<RootKeyId> ids(1);
  RAGFS_ASSIGN_OR_RETURN(const Bytes content, keys_.open(accounts, sealed_guard, ids.data()));
  std::string_view rest = content.view();
  for (size_t at = 0; (at = rest.find(kKeyLinePrefix)) != std::string_view::npos;) {
    rest.remove_prefix(at + kKeyLinePrefix.size());
    (void)std::from_chars(rest.data(), rest.data() + rest.size(), ids.emplace_back(), 16);
  }
  return ids;
}

Result<void> KeyRecord::check(std::string_view sealed_guard) {
  const auto ids = keys_in(sealed_guard);
  if (!ids) return fail(ErrorCode::config, "its files are encrypted with another root key");
  const RootKeyId sealing = keys_.sealing_key();
  if (!std::ranges::all_of(*ids, [&](RootKeyId id) { return keys_.contains(id); })) {
    return fail(ErrorCode::config,
                "some of its files are encrypted with another root key; list every key that was ever used");
  }
  if (std::ranges::count(*ids, sealing) > 0) recorded_ = sealing;
  return {};
}

Result<bool> KeyRecord::try_record(const Context& ctx, RootKeyId key) {
  const Result<Bytes> stored = storage_.read(ctx, guard_.view(), 0, 0);
  if (!stored) {
    if (stored.error().code != ErrorCode::not_found) return std::unexpected(stored.error());
    RAGFS_ASSIGN_OR_RETURN(const std::string empty, keys_.seal(kSystemAccount, "", key));
    const Result<WriteResult> created = storage_.write(ctx, guard_.view(), empty, 0, WriteFlag::create_new);
    if (!created && created.error().code != ErrorCode::already_exists) return std::unexpected(created.error());
    return created.has_value();
  }
  RAGFS_ASSIGN_OR_RETURN(auto ids, keys_in(stored->view()));
  if (std::ranges::count(ids, key) > 0) return true;
  ids.push_back(key);
  std::string lines;
  for (size_t i = 1; i < ids.size(); ++i) lines += fmt::format("{}{:016x}\n", kKeyLinePrefix, ids[i]);
  RAGFS_ASSIGN_OR_RETURN(const std::string sealed, keys_.seal(kSystemAccount, lines, ids.front()));
  Result<bool> replaced = storage_.compare_and_write(ctx, guard_.view(), stored->view(), sealed);
  if (!replaced && replaced.error().code == ErrorCode::would_block) return false;
  return replaced;
}

Result<RootKeyId> KeyRecord::sealing_key(Deadline deadline) {
  constexpr int kMaxRecordAttempts = 200;
  const RootKeyId key = keys_.sealing_key();
  if (key == recorded_.load()) return key;
  Context ctx;  // not the caller's, which may be confined to a subtree
  ctx.deadline = deadline;
  ctx.bypass.cache = true;
  for (int attempt = 0; attempt < kMaxRecordAttempts; ++attempt) {
    RAGFS_ASSIGN_OR_RETURN(const bool recorded, try_record(ctx, key));
    if (recorded) {
      recorded_ = key;
      return key;
    }
    if (deadline.expired()) break;
    sleep_until(Deadline::in_ms(attempt));  // the other writer may still be syncing
  }
  return fail(ErrorCode::would_block, fmt::format("{}: too many concurrent modifications; retry later", guard_.text()));
}

}  // namespace ragfs
