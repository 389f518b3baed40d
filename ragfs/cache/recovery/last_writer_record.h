// LastWriterFile: the file that names the last run which may have changed a backend of the namespace.
//
// A start is warm only if the provider's pointer names the same run: so no run that changed files without the cache,
// or beside another state of the provider, is missed. It is written anew, synced and renamed before the first mutation
// of every run and before each attempt at the pointer. It also names itself (directory and file): a copied or restored
// last-writer record is none. Format: docs/formats.md, "Recovery records".
// Thread-safety: all methods may be called from any thread; processes may write at once (the last one stands).
#pragma once

#include <cstdint>
#include <optional>
#include <string>
#include <string_view>

#include "ragfs/error.h"
#include "ragfs/cache/recovery/state_dir.h"

namespace ragfs {

struct LastWriterRecord {
  uint64_t run_id = 0;
  uint64_t location = 0;  // of the file that holds it: a copy lies elsewhere
  int64_t written_at_ns = 0;
  std::string writer;  // for the operator
  friend bool operator==(const LastWriterRecord&, const LastWriterRecord&) = default;
};

std::string encode_last_writer(const LastWriterRecord& record);
std::optional<LastWriterRecord> decode_last_writer(std::string_view text);

class LastWriterFile {
 public:
  // `directory` must outlive it.
  explicit LastWriterFile(const StateDir& directory) : directory_(directory) {}

  // The run that it names; 0 when there is a file that names none (damaged, copied). Nothing when there is no file.
  // Errors: those of the system.
  Result<std::optional<uint64_t>> read() const;
  // Names `run`, on disk when this returns. Makes the directory when needed. Errors: those of the system: then it may
  // name either run.
  Result<void> write(uint64_t run_id, std::string_view writer) const;

 private:
  const StateDir& directory_;
};

}  // namespace ragfs
