// Classifies and orders file names, so that all code that lists or walks directories agrees.
//
// Thread safety: pure functions.
#pragma once

#include <compare>
#include <string_view>

namespace ragfs {

// The files of a mirror (docs/internals/mirror.md).
inline constexpr std::string_view kMirrorStatePath = "/.ragfs-mirror";  // a directory, on both sides
// In the primary. The ID has no leading dot, so that `rm -r *` removes it together with the data.
inline constexpr std::string_view kMirrorIdPath = "/ragfs-mirror.id";
inline constexpr std::string_view kMirrorPairingsPath = "/.ragfs-mirror/pairings";
// In the backup.
inline constexpr std::string_view kMirrorRecordPath = "/.ragfs-mirror.owned";
inline constexpr std::string_view kMirrorDigestsPath = "/.ragfs-mirror.digests";
inline constexpr std::string_view kMirrorAttributesPath = "/.ragfs-mirror/attributes";
inline constexpr std::string_view kTrashPath = "/.ragfs-trash";

// Clients cannot even read below these names. Ignores case, as some disks do.
bool is_mirror_directory_name(std::string_view name);
// Includes the directories.
bool is_mirror_file_name(std::string_view name);

// Returns true for files that RAGFS stores next to user files: lock files, a mirror's files, and ".redirect.json" and
// ".sync_log.json", the metadata of upstream's multi-write feature (`storage.agfs.backups`). They are omitted from
// listings, and users must not create them.
bool is_internal_name(std::string_view name);

// The lock file of a directory, which is inside that directory.
inline constexpr std::string_view kDirectoryLock = ".path.ovlock";

// Returns true for the internal names that are path-lock files: ".path.ovlock" and ".exact.ovlock.*".
bool is_lock_file_name(std::string_view name);

// OpenViking records its last cleanup of temporary uploads in this file. It is stored like any other file, but
// OpenViking expects its module to omit it from listings and searches.
inline constexpr std::string_view kCleanupMarkerName = ".scan.ovttl";

// Walks omit hidden files unless show_hidden is set, but always include hidden directories.
inline bool is_hidden_name(std::string_view name) { return name.starts_with('.'); }

// Compares by lower-case name (Unicode case mapping for valid UTF-8), then by bytes.
std::strong_ordering compare_listing_names(std::string_view a, std::string_view b);

}  // namespace ragfs
