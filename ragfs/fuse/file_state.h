// FileState: says how a File differs from the stored file, and therefore what its next upload does. This header also
// has the transitions between the states. docs/internals/fuse.md explains them in the section "Writes".
// Thread safety: pure functions.
#pragma once

#include <cstdint>
#include <utility>

namespace ragfs::fuse {

enum class FileState : uint8_t {
  clean,  // there is nothing to upload
  // A program has truncated the file and may not have written its data yet, as in the middle of `echo x > f`. As in
  // `clean`, there is nothing to upload. But the next write without O_APPEND leads to the state `replaced`, whose
  // upload overwrites the stored file unconditionally.
  emptied,
  appended,    // the upload appends the new data to whatever is stored, or creates the file
  edited,      // the upload succeeds only if the storage still has the version that the changes are based on
  replaced,    // the upload replaces whatever is stored
  conflicted,  // the changes will never be uploaded; they are kept in the staging directory, or were discarded
  unlinked,    // this mount has removed the file; its changes are discarded when its last descriptor is closed
};

enum class FileEvent : uint8_t {
  append,    // a write with O_APPEND
  edit,      // a write without O_APPEND, or a change of the file's size
  truncate,  // an open with O_TRUNC
  // The backend has all changes. File also applies this event to an `emptied` file that is opened for writing without
  // O_TRUNC. The file then becomes `clean`, so that this open cannot overwrite the stored file unconditionally.
  saved,
  // Like `saved`, but a program has truncated the file and may still be about to write the new data, as the shell is in
  // `echo x > f`. A `replaced` file therefore becomes `emptied` instead of `clean`.
  saved_empty,
  failed,  // an upload has failed, and may succeed later
  // The changes can never be uploaded. Either they conflict with another writer's change, or a failed write has left
  // the contents incomplete, or the user has deleted the data of a failed upload from the staging directory.
  conflict,
  unlink,
};

// Returns the state after `event`. Only the state `replaced` uploads unconditionally, and a file can reach it only
// after an open with O_TRUNC (the event `truncate`). The events `saved` and `failed` end that state. A later write
// through a descriptor that has stayed open, or the retry of a failed upload, is therefore either conditional or an
// append, and never overwrites the changes of another writer.
constexpr FileState next_state(FileState state, FileEvent event) {
  using enum FileState;
  // clang-format off
  constexpr FileState kTransitions[][8] = {
      //                append      edit        truncate    saved       saved_empty failed      conflict    unlink
      /* clean      */ {appended,   edited,     replaced,   clean,      clean,      clean,      clean,      unlinked},
      /* emptied    */ {appended,   replaced,   replaced,   clean,      emptied,    emptied,    emptied,    unlinked},
      /* appended   */ {appended,   edited,     replaced,   clean,      clean,      appended,   conflicted, unlinked},
      /* edited     */ {edited,     edited,     replaced,   clean,      clean,      edited,     conflicted, unlinked},
      /* replaced   */ {replaced,   replaced,   replaced,   clean,      emptied,    edited,     conflicted, unlinked},
      /* conflicted */ {conflicted, conflicted, conflicted, conflicted, conflicted, conflicted, conflicted, conflicted},
      /* unlinked   */ {unlinked,   unlinked,   unlinked,   unlinked,   unlinked,   unlinked,   unlinked,   unlinked},
  };
  // clang-format on
  return kTransitions[std::to_underlying(state)][std::to_underlying(event)];
}

constexpr bool needs_upload(FileState state) {
  return state == FileState::appended || state == FileState::edited || state == FileState::replaced;
}

// Whether a program is replacing the file, so that its data will overwrite whatever another writer stores at the path.
constexpr bool claims_path(FileState state) { return state == FileState::replaced || state == FileState::emptied; }

// Whether the file will never be uploaded again, whatever events follow.
constexpr bool is_final(FileState state) { return state == FileState::conflicted || state == FileState::unlinked; }

}  // namespace ragfs::fuse
