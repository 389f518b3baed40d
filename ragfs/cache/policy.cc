#include "ragfs/cache/policy.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/range_check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/fs/names.h"

namespace ragfs {
namespace {

constexpr std::string_view kControlNames[] = {"enqueue",   "dequeue", "peek",   "ack",    "clear", "size",  "messages",
                                              "heartbeat", "lease",   "cursor", "offset", "pid",   "status"};

// Configured globs are absolute, but GlobPattern matches without the leading '/'.
std::string_view without_slash(std::string_view pattern) {
  while (pattern.starts_with('/')) pattern.remove_prefix(1);
  return pattern;
}

bool is_below_any(const std::vector<Path>& ancestors, PathView path) {
  return std::ranges::any_of(ancestors, [&](const Path& ancestor) { return path.is_within(ancestor); });
}

// Makes absolute prefixes relative to the mount, and omits those that do not overlap it.
std::vector<Path> relative_to_mount(const std::vector<std::string>& prefixes, PathView mount_path) {
  std::vector<Path> result;
  for (const std::string& raw : prefixes) {
    const Result<Path> prefix = Path::parse(raw);
    if (!prefix) continue;  // CachePolicyConfig::validate() rejects such a prefix.
    if (mount_path.is_within(prefix->view())) {
      result.emplace_back();  // The prefix covers the whole mount, so add the mount's root.
    } else if (prefix->view().is_within(mount_path)) {
      result.emplace_back(prefix->view().relative_to(mount_path));
    }
  }
  return result;
}

Result<void> check_prefixes(std::string_view field, const std::vector<std::string>& prefixes) {
  for (const std::string& prefix : prefixes) {
    if (!prefix.starts_with('/') || !Path::parse(prefix)) {
      return fail(ErrorCode::config,
                  fmt::format("{}: '{}' is not allowed; it must be an absolute path without '..'", field, prefix));
    }
  }
  return {};
}

}  // namespace

Result<void> CachePolicyConfig::validate() const {
  constexpr int64_t kMaxBytes = int64_t{1} << 30;
  RAGFS_RETURN_IF_ERROR(require_in_range("max_file_size_bytes", max_file_size_bytes, 1, kMaxBytes));
  RAGFS_RETURN_IF_ERROR(require_in_range("max_listing_bytes", max_listing_bytes, 1, kMaxBytes));
  RAGFS_RETURN_IF_ERROR(check_prefixes("cacheable_prefixes", cacheable_prefixes));
  RAGFS_RETURN_IF_ERROR(check_prefixes("bypass_prefixes", bypass_prefixes));
  RAGFS_RETURN_IF_ERROR(check_prefixes("permission_dependent_prefixes", permission_dependent_prefixes));
  RAGFS_RETURN_IF_ERROR(check_prefixes("negative_only_prefixes", negative_only_prefixes));
  RAGFS_RETURN_IF_ERROR(check_prefixes("no_prefetch_prefixes", no_prefetch_prefixes));
  for (const std::string& glob : bypass_globs) {
    if (const auto parsed = GlobPattern::parse(without_slash(glob)); !parsed) {
      return fail(ErrorCode::config,
                  fmt::format("bypass_globs: '{}' is not allowed; {}", glob, parsed.error().message));
    }
  }
  if (negative_ttl_ms != 0 && (negative_ttl_ms < 100 || negative_ttl_ms > 1'000)) {
    return fail(ErrorCode::config,
                fmt::format("negative_ttl_ms: {} is not allowed; it must be 0 (off) or 100 to 1000", negative_ttl_ms));
  }
  if (!negative_only_prefixes.empty() && negative_ttl_ms == 0) {
    return fail(ErrorCode::config, "negative_only_prefixes: needs a negative_ttl_ms other than 0");
  }
  return {};
}

bool is_lock_name(std::string_view name) {
  // A fast exit for most names.
  if (!name.ends_with('k') && !name.starts_with(".e")) return false;
  return name.ends_with(".lock") || name.ends_with(".lck") || is_lock_file_name(name);
}

bool is_control_name(std::string_view name) {
  return !name.contains('.') && std::ranges::find(kControlNames, name) != std::end(kControlNames);
}

MountPolicy::MountPolicy(const CachePolicyConfig& config, PathView mount_path)
    : config_(config),
      mount_path_(mount_path),
      cacheable_(relative_to_mount(config.cacheable_prefixes, mount_path)),
      bypass_(relative_to_mount(config.bypass_prefixes, mount_path)),
      permission_dependent_(relative_to_mount(config.permission_dependent_prefixes, mount_path)),
      negative_only_(relative_to_mount(config.negative_only_prefixes, mount_path)),
      no_prefetch_(relative_to_mount(config.no_prefetch_prefixes, mount_path)),
      // Test the configured list instead of cacheable_. If all cacheable_prefixes lie outside this mount, cacheable_ is
      // empty, but the rule still applies: nothing in this mount is cached.
      has_rules_(!config.cacheable_prefixes.empty() || !bypass_.empty() || !permission_dependent_.empty() ||
                 !negative_only_.empty() || !config.bypass_globs.empty()) {
  for (const std::string& glob : config.bypass_globs) {
    if (auto parsed = GlobPattern::parse(without_slash(glob))) globs_.push_back(*std::move(parsed));
  }
}

bool MountPolicy::always_bypasses(std::string_view name, ObjectKind kind) {
  if (is_lock_name(name)) return true;
  // No name of a control file (enqueue, size, ...) has more than nine characters, so longer names skip the comparison.
  return kind == ObjectKind::file && name.size() <= 9 && is_control_name(name);
}

bool MountPolicy::matches_glob(PathView path) const {
  if (globs_.empty()) return false;
  const Result<Path> absolute = Path::concat(mount_path_, path);
  if (!absolute || absolute->view().is_root()) return false;
  const std::string_view relative = absolute->view().text().substr(1);
  return std::ranges::any_of(globs_, [&](const GlobPattern& glob) { return glob.match(relative).matches; });
}

CacheClass MountPolicy::class_by_rules(PathView path) const {
  if (!config_.cacheable_prefixes.empty() && !is_below_any(cacheable_, path)) return CacheClass::bypass;
  if (is_below_any(bypass_, path) || matches_glob(path)) return CacheClass::bypass;
  if (is_below_any(permission_dependent_, path)) return CacheClass::permission_dependent;
  return is_below_any(negative_only_, path) ? CacheClass::negative_only : CacheClass::cacheable;
}

CacheClass MountPolicy::class_of(PathView path, ObjectKind kind) const {
  if (always_bypasses(path.name(), kind)) return CacheClass::bypass;
  return has_rules_ ? class_by_rules(path) : CacheClass::cacheable;
}

CacheDecision MountPolicy::cache_policy(PathView path, CacheOp op, const Context& ctx) const {
  const auto is_listed = [name = path.name()](const std::vector<std::string>& names) {
    return std::ranges::find(names, name) != names.end();
  };
  CacheDecision decision;
  decision.path_class = class_of(path, op == CacheOp::list ? ObjectKind::listing : ObjectKind::file);
  const bool reads = op == CacheOp::read || op == CacheOp::list;
  if (decision.path_class == CacheClass::negative_only) {
    decision.may_hit = op == CacheOp::read && !ctx.bypass.cache;
    decision.negative_ttl_ms = op == CacheOp::read ? config_.negative_ttl_ms : 0;
  }
  if (decision.path_class != CacheClass::cacheable) return decision;
  decision.may_hit = op != CacheOp::write && !ctx.bypass.cache;
  decision.may_fill = op != CacheOp::stat;  // A stat stores no entry of its own; it uses those of files and listings.
  decision.max_bytes = op == CacheOp::list ? config_.max_listing_bytes : config_.max_file_size_bytes;
  decision.preferred = op == CacheOp::list || is_listed(config_.preferred_names);
  decision.may_prefetch = reads && !ctx.bypass.cache && !is_below_any(no_prefetch_, path);
  if (config_.negative_ttl_ms != 0 && op == CacheOp::read && is_listed(config_.negative_names)) {
    decision.negative_ttl_ms = config_.negative_ttl_ms;
  }
  return decision;
}

}  // namespace ragfs
