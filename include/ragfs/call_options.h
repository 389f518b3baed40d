// The optional last arguments of FileSystem and Backend methods. A wrapper must pass them on.
// Thread safety: value types.
#pragma once

#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace ragfs {

// A precondition on the FileMeta::version of the file that a mutation changes, removes or moves. The backend checks it
// atomically with the change. Directories have no version and are exempt, and so is WriteFlag::create_new.
//
// The mutation fails with stale_handle if the file does not match, and with stale_handle or not_found if it is missing.
// It fails with not_supported unless the backend declares the check in its FileSystemTraits.
class VersionCondition {
 public:
  // No condition.
  VersionCondition() = default;
  // Matches only `version`. An empty version is unknown, and matches no file.
  static VersionCondition equals(std::string version) {
    if (version.empty()) return no_file();
    return {Kind::equals, std::move(version)};
  }
  // Matches no file. For a caller that has found none at the path, and must not change one that has appeared since.
  static VersionCondition no_file() { return {Kind::no_file, {}}; }

  bool is_set() const { return kind_ != Kind::unset; }
  bool matches(std::string_view version) const { return !is_set() || (kind_ == Kind::equals && version == version_); }

 private:
  enum class Kind : uint8_t { unset, equals, no_file };
  VersionCondition(Kind kind, std::string version) : kind_(kind), version_(std::move(version)) {}

  Kind kind_ = Kind::unset;
  std::string version_;
};

// Facts that the caller has just observed about a path that it creates. They save an object store the requests that
// would check them. A backend may ignore them.
struct CreationHints {
  bool is_absent = false;
  bool is_not_directory = false;
  bool has_parent = false;  // the parent is a directory
  // Without `has_parent`: the number of levels from the path up to an ancestor that is a directory, or 0 if unknown.
  size_t levels_to_directory = 0;
};

// What the cache last knew about the target of a write. It may be outdated, so a backend may only use it as the
// condition of a first attempt. If that condition fails, the write must go on as if the state were `unknown`.
struct CachedTarget {
  enum class State : uint8_t {
    untrusted,  // the write gets no added condition, as without a cache or a working log, or in an upgrade period
    unknown,    // in this state and the following ones, the write may get a condition
    absent,
    file,
  };
  State state = State::untrusted;
  std::string version = {};  // the FileMeta::version of a `file`, never empty
};

struct WriteOptions {
  VersionCondition condition = {};
  CreationHints hints = {};
  CachedTarget cached = {};  // set by the library, for object stores only
  // The caller would rather save a request than have the file cached, so WriteResult::meta need not be exact.
  bool may_estimate_time = false;
  // The permission bits that a whole-file write withholds from a new file in a local directory, as a umask would.
  uint32_t mode_mask = 0;
};

// These only save work, so an implementation may ignore them.
struct ReadDirOptions {
  // The caller has no use for a larger listing, so the call may stop early and fail with too_large.
  size_t max_entries = SIZE_MAX;
  // The caller uses only the name and kind of each entry.
  bool names_only = false;
  // The cache may prefetch the abstracts of the subdirectories. OpenViking reads them next; ls and find do not.
  bool prefetch_abstracts = true;
  // The caller treats not_a_directory like not_found, so the call may return the latter for both.
  bool ignores_kind_of_absence = false;
};

}  // namespace ragfs
