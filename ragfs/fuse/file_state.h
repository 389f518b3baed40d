// FileState: how a File differs from the storage, and so what its next upload does. docs/internals/fuse.md explains it.
// Thread safety: pure functions.
#pragma once

#include <cstdint>
#include <utility>

namespace ragfs::fuse {

enum class FileState : uint8_t {
  clean,       // there is nothing to upload
  emptied,     // like `clean`, but the data of a replacement is still to come, as in the middle of `echo x > f`
  appended,    // the upload adds to whatever is stored, or creates the file
  edited,      // the upload replaces the version that the file is based on, but no other
  replaced,    // the upload replaces whatever is stored
  conflicted,  // the changes will never be uploaded; they are kept in the staging directory, or were given up
  unlinked,    // this mount has removed the file, so its changes end with its last descriptor
};

enum class FileEvent : uint8_t {
  append,       // a write with O_APPEND
  edit,         // any other write, or a new size
  truncate,     // an open with O_TRUNC
  saved,        // the storage has all changes; also ends `emptied` when a second writer opens the file
  saved_empty,  // the same, but a program that has emptied the file may not have written yet
  failed,       // an upload has failed, and may succeed later
  conflict,     // another writer prevents the upload, the file was left incomplete, or its kept data was removed
  unlink,
};

// Only `truncate` leads to an unconditional upload, and `saved` and `failed` end that right. An old descriptor or a
// late retry therefore never overwrites the work of another writer.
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

// Whether the file is about to take its path, whatever another writer has stored there.
constexpr bool claims_path(FileState state) { return state == FileState::replaced || state == FileState::emptied; }

// Whether the file has no further dealings with the storage.
constexpr bool is_final(FileState state) { return state == FileState::conflicted || state == FileState::unlinked; }

}  // namespace ragfs::fuse
