// IndexGuard: refuses a removal, move or copy in OpenViking's storage that its vector index would have to follow.
//
// OpenViking keeps its search results and its access rules (ACLs) in that index, by URI, and only its own commands
// update it. Search would still return a removed file, and a restricted one would be open under its new name.
// The command, fsspec, the HTTP server and the FUSE mount call this class. The Python module is OpenViking itself.
// Outside OpenViking's storage, a move costs a stat besides the requests of its lock, and the removal of a tree a
// listing. Thread safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <string>
#include <string_view>

#include "ragfs/context.h"
#include "ragfs/error.h"
#include "ragfs/path.h"

namespace ragfs {

class Instance;

// The consequences that a user can accept. Each includes those before it.
enum class IndexRisk : uint8_t { none, stale, lost_acls };

// Whether `settings`, the content of an account's _system/setting.json, turns ACLs on. Damaged settings count as that,
// because OpenViking then uses their previous version.
bool enables_acls(std::string_view settings);

// The same for the host's directory of an account. False if this user cannot read its settings.
bool has_acls_on_host(const std::string& account);
// Returns the accounts that use ACLs and have the host's `path`, or the target of that link, in their resources.
std::set<std::string> accounts_with_acls_around(const std::string& path);

class IndexGuard {
 public:
  // `instance` must outlive this object.
  IndexGuard(Instance& instance, IndexRisk accepted) : instance_(instance), accepted_(accepted) {}

  // A missing source passes, because the change itself reports it.
  // Errors: invalid_operation with EPERM, which names OpenViking's own command; those of the storage.
  Result<void> check_removal(const Context& ctx, PathView path, bool recursive) const;
  Result<void> check_move(const Context& ctx, PathView from, PathView to) const;
  Result<void> check_copy(const Context& ctx, PathView from, PathView to) const;
  // For a copy from or to a path of the host, which can be in OpenViking's storage too.
  Result<void> check_import(const Context& ctx, const std::string& from, PathView to) const;
  Result<void> check_export(const Context& ctx, PathView from, const std::string& to) const;

  static bool is_refusal(const Error& error);

 private:
  enum class Change : uint8_t { removal, tree_removal, move, copy };

  // `to` is empty for a removal.
  Result<void> check(const Context& caller, Change change, PathView from, std::optional<PathView> to) const;

  Instance& instance_;
  IndexRisk accepted_;
};

}  // namespace ragfs
