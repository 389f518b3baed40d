// DirectoryMove: moves all objects from one key prefix to another, so that a repeated move finishes an interrupted one.
//
// The steps are: create a move marker in the source and one in the target; copy; verify the copies; record that in the
// target's marker; delete the source; delete the markers. A move marker is a hidden object whose name is a hash of both
// prefixes. It tells an interrupted move from an unrelated target, even after a crash. Removing either directory
// removes its marker, and so cancels the move. A repeated move never overwrites an object in the target.
// A directory marker is unrelated: it is the object "dir/" that makes an empty directory exist.
//
// Another process cannot tell a running move from an interrupted one, so it may resume a move that still runs. It first
// changes the content of the target's marker from "started" to "started, resumed". If the first move then fails, it
// sees that change and does not remove the copies, which the other process now relies on. The content becomes "copied"
// before the source is deleted. Only with that content can a move be resumed after the source's marker is gone.
//
// Call copy(), or copy_remaining() if is_unfinished(), and then remove_source().
// Thread-safety: used by one thread, which holds the locks of both paths.
#pragma once

#include <functional>
#include <string>
#include <unordered_map>
#include <unordered_set>
#include <vector>

#include "ragfs/backends/s3/requests/bucket.h"

namespace ragfs::s3 {

class DirectoryMove {
 public:
  // Returns the part of a copy's key that follows `to`, given the part of its source's key that follows `from`.
  using Respell = std::function<Result<std::string>(std::string_view)>;

  // `from` and `to` are the keys of directories, so they end with '/'. `call` supplies the Context of the requests and
  // collects their ResultFlags, such as an unknown outcome. `bucket` and `call` must outlive this object.
  // `other_sources` are further spellings of `from` (key_lookup.h). They are moved with it, and have no move marker.
  // Without `respell`, the names below the directory keep their spelling.
  DirectoryMove(const Bucket& bucket, TrackedCall& call, std::string from, std::string to,
                std::vector<std::string> other_sources = {}, Respell respell = {});

  // Whether an earlier move between the same directories was interrupted.
  Result<bool> is_unfinished() const;

  // Copies the source to a target that is missing or, with `target_exists`, an empty directory. After a failure, the
  // copies are removed if possible.
  Result<void> copy(bool target_exists);
  // Copies what an interrupted move has left out. Errors: directory_not_empty if a file differs from its copy.
  Result<void> copy_remaining();
  // Deletes the objects that were copied, and `extra`: objects outside the prefix that belong to the source, such as an
  // empty object "dir" next to "dir/". Objects that other writers created or modified are kept.
  // Errors: io, naming a modified object.
  Result<void> remove_source(const std::vector<ListedObject>& extra);

 private:
  using Etags = std::unordered_map<std::string, std::string>;  // by key

  // Lists the source, and adds the objects that are not yet in moved_ to it and to copies_ or directory_markers_.
  Result<void> plan();
  Result<void> plan_prefix(const std::string& prefix, std::unordered_set<std::string>& targets);
  // Creates copies_ and directory_markers_, and verifies them.
  Result<void> create_targets();
  // Returns true if the store has listed the new objects late.
  Result<bool> create_planned_targets();
  // Its steps. They return the first error, but add every object that may exist to created_, for roll_back().
  Result<void> copy_files();
  Result<void> create_directories();
  Result<void> put_directory_markers(const std::vector<Bucket::Put>& markers);
  // Checks with a listing that all of created_ exists, and that each copy has the expected size and ETag.
  // Returns true if it had to wait for that listing (late_listings.h).
  Result<bool> verify_targets() const;
  // Undoes a failed copy(): removes the copies and both move markers. With `target_exists`, keeps the target's
  // directory marker. The move stays unfinished if a removal fails or another process has resumed the move.
  void roll_back(bool target_exists);
  // `content` is kStartedMarker, kResumedMarker or, once the target is complete, kCopiedMarker. The last two keep a
  // concurrent roll_back() from removing the copies.
  Result<void> put_move_marker(const std::string& directory, std::string_view content) const;
  Result<void> remove_move_marker(const std::string& directory) const;
  Result<bool> has_same_content(const Bucket::Copy& copy, const ListedObject& target) const;
  // Deletes the objects below `prefix` that are in `known` and still have that ETag, then the move marker, then the
  // directory marker of `prefix`.
  Result<void> remove_known(const std::string& prefix, const Etags& known) const;

  const Bucket& bucket_;
  TrackedCall& call_;
  const std::string from_;
  const std::string to_;
  const std::vector<std::string> other_sources_;
  const Respell respell_;
  std::string marker_name_;  // empty if a marker's key would be too long; such a move cannot be resumed
  Etags moved_;              // the objects of the source
  Etags created_;            // the objects that may now exist in the target because of this call
  std::vector<Bucket::Copy> copies_;
  std::vector<Bucket::Put> directory_markers_;
};

}  // namespace ragfs::s3
