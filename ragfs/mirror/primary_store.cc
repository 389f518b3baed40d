#include "ragfs/mirror/primary_store.h"

#include <fmt/format.h>

#include <nlohmann/json.hpp>

#include "ragfs/backends/local/local_root.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"
#include "ragfs/fs/reserved_paths.h"
#include "ragfs/json/json.h"
#include "ragfs/mirror/ownership_record.h"
#include "ragfs/mirror/record_file.h"
#include "ragfs/mirror/trash.h"

namespace ragfs {
namespace {

constexpr std::string_view kUpstreamProtocolPath = "/_system/.multiwrite.json";
constexpr std::string_view kUpstreamResetPath = "/_system/.multiwrite.reset_import";

PairingTable decode_pairings(const std::optional<Bytes>& stored) {
  return stored ? PairingTable::decode(stored->view()).value_or(PairingTable()) : PairingTable();
}

}  // namespace

void PrimaryStore::follow_root() const {
  if (LocalRoot* const root = backend_->services().local_root) root->follow();
}

bool PrimaryStore::is_excluded(PathView path) const {
  const auto is_in = [](PathView inner, std::string_view dir) { return inner.is_within(PathView::from_normal(dir)); };
  if (is_reserved_path(path) || is_in(path, "/lost+found")) return true;
  if (!has_accounts_ || path.depth() < 2) return false;
  const PathView in_account = PathView::from_normal(path.text().substr(path.prefix_bytes(1)));
  return is_in(in_account, "/temp") || is_in(in_account, "/_system/partitions") || is_in(path, "/_system/_system") ||
         path.text() == kUpstreamProtocolPath || path.text() == kUpstreamResetPath ||
         path.text().starts_with("/_system/.multiwrite.catch-up.");
}

Result<std::optional<uint64_t>> PrimaryStore::read_id(const Context& ctx) const {
  const Result<Bytes> text = files().read(ctx, PathView::from_normal(kMirrorIdPath), 0, 0);
  if (text) return std::optional(hash64(text->view()));
  if (text.error().code == ErrorCode::not_found) return std::optional<uint64_t>();
  return std::unexpected(text.error());
}

Result<uint64_t> PrimaryStore::read_or_create_id(const Context& ctx) const {
  Result<std::optional<uint64_t>> id = read_id(ctx);
  if (id && !*id) {
    const std::string text = fmt::format("{:016x}{:016x}\n", random_u64(), random_u64());
    const PathView path = PathView::from_normal(kMirrorIdPath);
    const Result<WriteResult> created = files().write(ctx, path, text, 0, WriteFlag::create_new);
    if (!created && created.error().code != ErrorCode::already_exists) return std::unexpected(created.error());
    // Make the ID durable. If a crash lost it, the backups would refuse this primary.
    const Result<void> synced = files().sync(ctx, path);
    if (!synced && synced.error().code != ErrorCode::not_supported) return std::unexpected(synced.error());
    id = read_id(ctx);
  }
  RAGFS_RETURN_IF_ERROR(id);
  if (!*id) return fail(ErrorCode::not_found, std::string(kMirrorIdPath));
  return **id;
}

Result<PairingTable> PrimaryStore::read_pairings(const Context& ctx) const {
  const PathView path = PathView::from_normal(kMirrorPairingsPath);
  RAGFS_ASSIGN_OR_RETURN(const std::optional<Bytes> stored, read_if_present(ctx, *tree_.raw, path));
  return decode_pairings(stored);
}

Result<void> PrimaryStore::update_pairings(const Context& ctx,
                                           const std::function<Result<void>(PairingTable&)>& edit) const {
  const auto edit_bytes = [&](const std::optional<Bytes>& stored) -> Result<std::string> {
    PairingTable pairings = decode_pairings(stored);
    RAGFS_RETURN_IF_ERROR(edit(pairings));
    return pairings.encode();
  };
  return update_file(ctx, *tree_.raw, PathView::from_normal(kMirrorPairingsPath), edit_bytes);
}

Result<void> PrimaryStore::expire_own_trash(const Context& ctx, int64_t retention_days) const {
  const OwnershipRecord record = read_ownership_record(ctx, *tree_.raw).value_or(OwnershipRecord());
  if (record.header.role == BackupRole::promoted) RAGFS_RETURN_IF_ERROR(expire_trash(ctx, *tree_.raw, retention_days));
  return {};
}

void PrimaryStore::note_change(PathView path) {
  if (path.is_within(PathView::from_normal(kUpstreamResetPath).parent())) has_system_dir_changed_ = true;
}

Result<void> PrimaryStore::invalidate_upstream_log(const Context& ctx) {
  constexpr std::string_view kMigrating = R"({"protocol_version":"V2","status":"migrating"})";
  if (!has_accounts_ || is_upstream_log_invalid_ || (lacks_system_dir_ && !has_system_dir_changed_)) return {};
  const PathView path = PathView::from_normal(kUpstreamProtocolPath);
  const Result<Bytes> text = files().read(ctx, path, 0, 0);
  if (!text && !is_absence(text.error().code)) return std::unexpected(text.error());
  // Up to OpenViking 0.5.2, the status "migrating" makes its own module copy every file. If the status file is missing,
  // do not create it, because that module then copies every file anyway.
  if (text && text->view() != kMigrating) {
    RAGFS_RETURN_IF_ERROR(files().write(ctx, path, kMigrating, 0, WriteFlag::create));
  }
  // From 0.5.4.1 on, only this marker starts that copy, whether or not the status file exists.
  const PathView marker = PathView::from_normal(kUpstreamResetPath);
  const Result<FileInfo> existing = files().stat(ctx, marker);
  if (!existing && !is_absence(existing.error().code)) return std::unexpected(existing.error());
  if (!existing) {
    // That module finds the accounts in the marker's directory, so it copies nothing from a tree without one.
    const Result<FileInfo> directory = files().stat(ctx, marker.parent());
    if (!directory && !is_absence(directory.error().code)) return std::unexpected(directory.error());
    lacks_system_dir_ = !directory || !directory->is_dir();
    if (lacks_system_dir_) return {};
    RAGFS_RETURN_IF_ERROR(files().write(ctx, marker, "1", 0, WriteFlag::create));
  }
  is_upstream_log_invalid_ = true;
  return {};
}

Result<bool> PrimaryStore::was_copied_by_upstream(const Context& ctx, PathView path, std::string_view backup) const {
  if (!has_accounts_ || path.depth() != 1) return false;
  const std::string file = fmt::format("{}/_system/partitions/0/segments/manifest.json", path.text());
  const Result<Bytes> text = files().read(ctx, PathView::from_normal(file), 0, 0);
  if (!text) return is_absence(text.error().code) ? Result<bool>(false) : std::unexpected(text.error());
  const auto manifest = parse_json(text->view());
  return manifest.contains("backend_states") && manifest["backend_states"].contains(std::string(backup));
}

}  // namespace ragfs
