// IndexGuard: refuses a removal, replacement, move or copy in OpenViking's storage that its vector index would have to
// follow.
//
// OpenViking keeps its search results and its access rules (ACLs) in that index, by URI, and only its own commands
// update it. Search would still return removed content, and a restricted file would be open under its new name.
// The command, fsspec, the asyncio client, the HTTP server and the FUSE mount call this class. The Python module is
// OpenViking itself. Like the locks, the checks find a storage only at or above a path, and never search below it.
// Outside OpenViking's storage, only a move costs a request besides those of its lock.
// Thread safety: all methods may be called from any thread.
#pragma once

#include <cstdint>
#include <optional>
#include <set>
#include <span>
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
  IndexGuard(const Instance& instance, IndexRisk accepted) : instance_(instance), accepted_(accepted) {}

  // A missing source passes, because the change itself reports it.
  // Errors: invalid_operation with EPERM, which names OpenViking's own command; those of the storage.
  Result<void> check_removal(const Context& ctx, PathView path, bool recursive) const;
  // A change replaces a file if it overwrites or cuts off any of its bytes. Creating and appending therefore pass.
  // `first_byte` is the offset of a write in place, or the size after a truncation.
  Result<void> check_replacement(const Context& ctx, PathView path, uint64_t first_byte = 0) const;
  // Checks many whole files in a few rounds of requests, and returns the first refusal.
  Result<void> check_replacements(const Context& ctx, std::span<const PathView> paths) const;
  // For a file of the host, which can be in OpenViking's storage whatever the tree is.
  Result<void> check_host_replacement(const std::string& file) const;
  // These two include check_replacement() of `to`, but not of the files below it.
  Result<void> check_move(const Context& ctx, PathView from, PathView to) const;
  Result<void> check_copy(const Context& ctx, PathView from, PathView to) const;
  // These two check the ACLs of a copy from or to a path of the host, which can be in OpenViking's storage too.
  Result<void> check_import(const Context& ctx, const std::string& from, PathView to) const;
  Result<void> check_export(const Context& ctx, PathView from, const std::string& to) const;

  static bool is_refusal(const Error& error);
  // Returns the message of a refusal with Python's keyword argument in place of the command's option.
  static std::string text_for_python(const Error& refusal);

 private:
  enum class Change : uint8_t { removal, tree_removal, move, copy };

  // `to` is empty for a removal.
  Result<void> check(const Context& caller, Change change, PathView from, std::optional<PathView> to) const;
  Result<void> check_files(const Context& caller, std::span<const PathView> paths, uint64_t first_byte) const;

  const Instance& instance_;
  IndexRisk accepted_;
};

}  // namespace ragfs
