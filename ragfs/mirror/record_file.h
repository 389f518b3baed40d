// The small files in which a mirror keeps its state: their common framing, and their update by compare-and-swap.
//
// docs/internals/formats.md describes the encoding. The files are never encrypted.
// Thread safety: no shared state.
#pragma once

#include <cstdint>
#include <functional>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "ragfs/file_system.h"

namespace ragfs {

struct RecordFile {
  static constexpr size_t kMaxBytes = size_t{64} << 20;  // of the encoding

  // Errors: invalid_data, also if the file has another format or version than `format`.
  static Result<RecordFile> decode(std::string_view bytes, std::string_view format);
  // `format` is a name and a version, such as "ragfs-mirror 2".
  std::string encode(std::string_view format) const;

  std::vector<uint64_t> numbers = {};
  std::vector<std::string> texts = {};  // without NUL
};

// The error of all decoders. Its message continues a sentence that starts with the file's name.
std::unexpected<Error> fail_damaged_record();
// Errors: invalid_data unless `text` is a normalized path.
Result<Path> decode_path(std::string_view text);

// Returns nullopt if the file does not exist. Errors: those of the storage.
Result<std::optional<Bytes>> read_if_present(const Context& ctx, FileSystem& files, PathView path);

// Receives the contents of a file, or nullopt, and returns its new contents. May run several times.
using FileEdit = std::function<Result<std::string>(const std::optional<Bytes>&)>;

// Applies `edit` atomically and durably. Writes only if the contents change, and creates missing directories.
// Errors: those of `edit` and the storage; too_large; would_block if other processes keep changing the file.
Result<void> update_file(const Context& ctx, FileSystem& files, PathView path, const FileEdit& edit);

}  // namespace ragfs
