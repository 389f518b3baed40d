// as_file_system(): makes a backend usable as a FileSystem, and keeps its concrete type within reach.
//
//   auto fs = as_file_system(MemBackend::open({})).value();
//   fs->touch(ctx, path);
//   fs->backend().used_bytes();
// Thread safety: that of the backend.
#pragma once

#include <memory>
#include <utility>

#include "ragfs/fs/backend_file_system.h"

namespace ragfs {

template <typename B>
class FileSystemOf final : public BackendFileSystem {
 public:
  explicit FileSystemOf(std::shared_ptr<B> concrete) : BackendFileSystem(std::move(concrete)) {}
  B& backend() const { return static_cast<B&>(BackendFileSystem::backend()); }
};

template <typename B>
std::unique_ptr<FileSystemOf<B>> as_file_system(std::unique_ptr<B> backend) {
  return std::make_unique<FileSystemOf<B>>(std::move(backend));
}

// For the result of a backend's open(). Passes its error on.
template <typename B>
Result<std::unique_ptr<FileSystemOf<B>>> as_file_system(Result<std::unique_ptr<B>> opened) {
  if (!opened) return std::unexpected(std::move(opened.error()));
  return as_file_system(*std::move(opened));
}

}  // namespace ragfs
