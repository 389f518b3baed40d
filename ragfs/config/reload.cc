#include "ragfs/config/reload.h"

#include <algorithm>
#include <cstdint>
#include <map>
#include <utility>

#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"

namespace ragfs {
namespace {

bool uses_tokens(const ServerConfig& server) { return !server.tokens_env.empty() || !server.tokens_file.empty(); }

bool switches_protection(const std::string& key, const ServerConfig& from, const ServerConfig& to) {
  if (key.starts_with("server.tokens_")) return uses_tokens(from) != uses_tokens(to);
  return key.starts_with("server.tls_") && from.tls_certificate_file.empty() != to.tls_certificate_file.empty();
}

template <typename T>
bool copy_member(const Field& field, const void* from, void* to) {
  *static_cast<T*>(field.address(to)) = *static_cast<const T*>(field.member_of(from));
  return true;
}

// Returns false for the kinds that no reloadable field has.
bool copy_field(const Field& field, const void* from, void* to) {
  switch (field.kind) {
    case FieldKind::boolean: return copy_member<bool>(field, from, to);
    case FieldKind::integer: return copy_member<int64_t>(field, from, to);
    case FieldKind::text:
    case FieldKind::choice: return copy_member<std::string>(field, from, to);
    default: return false;
  }
}

// An ov.conf may contain secrets, for which RAGFS's own file has no keys.
void add_changed_literal_secrets(const Config& running, const Config& loaded, std::vector<std::string>& keys) {
  for (size_t i = 0; i < std::min(running.mounts.size(), loaded.mounts.size()); ++i) {
    const S3Section& before = running.mounts[i].s3;
    const S3Section& after = loaded.mounts[i].s3;
    if (before.given_secret_access_key != after.given_secret_access_key ||
        before.given_session_token != after.given_session_token) {
      keys.emplace_back("storage.agfs.s3.secret_key");
    }
    const auto secret = [](const MountConfig& backup) { return backup.s3.given_secret_access_key; };
    const std::vector<MountConfig>& backups = running.mounts[i].backups;
    if (backups.size() == loaded.mounts[i].backups.size() &&
        !std::ranges::equal(backups, loaded.mounts[i].backups, {}, secret, secret)) {
      keys.emplace_back("storage.agfs.backups");
    }
  }
  const CacheConfig& before = running.cache;
  const CacheConfig& after = loaded.cache;
  if (before.redis.given_password != after.redis.given_password ||
      before.redis.given_sentinel_password != after.redis.given_sentinel_password ||
      before.dynamic.given_params != after.dynamic.given_params) {
    keys.emplace_back("cache.params");
  }
  if (running.encryption.given_root_key != loaded.encryption.given_root_key) {
    keys.emplace_back("encryption.local.root_key");
  }
}

}  // namespace

ConfigChanges merge_reloadable(const Config& running, const Config& loaded) {
  std::map<std::string, const void*> loaded_owners;
  visit_fields(config_section(), &loaded, "",
               [&](const std::string& key, const Field&, const void* owner) { loaded_owners[key] = owner; });
  ConfigChanges changes{.next = running};
  // The keys of a mount contain its position, so they are comparable only with as many mounts and backups.
  const auto backups = [](const MountConfig& mount) { return mount.backups.size(); };
  const bool same_mounts = std::ranges::equal(running.mounts, loaded.mounts, {}, backups, backups);
  if (!same_mounts) changes.need_restart.emplace_back("storage.agfs.mounts");
  visit_fields(config_section(), &changes.next, "", [&](const std::string& key, const Field& field, const void* owner) {
    if (!same_mounts && key.starts_with("storage.agfs.mounts[")) return;
    const void* const source = loaded_owners.at(key);
    if (field_value_text(field, owner) == field_value_text(field, source)) return;
    // `owner` is a part of changes.next, which is not const.
    const bool copied = field.reloadable && !switches_protection(key, running.server, loaded.server) &&
                        copy_field(field, source, const_cast<void*>(owner));
    (copied ? changes.reloaded : changes.need_restart).push_back(key);
  });
  add_changed_literal_secrets(running, loaded, changes.need_restart);
  changes.next.places = loaded.places;
  return changes;
}

}  // namespace ragfs
