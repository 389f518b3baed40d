// The common format of the small files in which a mirror keeps its state, and their update by compare-and-swap.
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
  static constexpr size_t kMaxBytes = size_t{64} << 20;  // the limit for the encoded file

  // Errors: invalid_data, also if the file has another format or version than `format`.
  static Result<RecordFile> decode(std::string_view bytes, std::string_view format);
  // `format` is a name and a version, such as "ragfs-mirror 2".
  std::string encode(std::string_view format) const;

  std::vector<uint64_t> numbers = {};
  std::vector<std::string> texts = {};  // must not contain NUL bytes
};

// Returns the error that all decoders use. Its message ("is damaged, ...") lacks a subject, so the caller puts the
// file's name in front of it.
std::unexpected<Error> fail_damaged_record();
// Errors: invalid_data unless `text` is a normalized path.
Result<Path> decode_path(std::string_view text);

// Returns nullopt if the file does not exist. Errors: those of the storage.
Result<std::optional<Bytes>> read_if_present(const Context& ctx, FileSystem& files, PathView path);

// Durably replaces the contents `expected`, or creates the file and its directories if `expected` is nullopt. Returns
// false if another process has changed the file first. Errors: those of the storage.
Result<bool> swap_file(const Context& ctx, FileSystem& files, PathView path, const std::optional<Bytes>& expected,
                       std::string_view replacement);

// Receives the contents of a file, or nullopt if it is missing, and returns the new contents. It is called again if
// another process has changed the file meanwhile.
using FileEdit = std::function<Result<std::string>(const std::optional<Bytes>&)>;

// Applies `edit` atomically and durably. Writes only if the contents change, and creates missing directories.
// Errors: those of `edit` and the storage; too_large; would_block if other processes keep changing the file.
Result<void> update_file(const Context& ctx, FileSystem& files, PathView path, const FileEdit& edit);

}  // namespace ragfs
