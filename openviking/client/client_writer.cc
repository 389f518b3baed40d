#include "openviking/client/client_writer.h"

#include <fmt/format.h>

#include <deque>
#include <utility>

#include "ragfs/fs/names.h"

namespace ragfs::openviking {
namespace {

bool is_missing(const Error& error) { return error.code == ErrorCode::not_found; }

bool makes_parents(const Context& ctx) { return !ctx.disable_auto_pathlock; }

}  // namespace

template <typename Operation>
auto ClientWriter::with_parents(const Context& ctx, const ResolvedPath& at, const Operation& operation) {
  auto result = operation();
  if (result || !is_missing(result.error()) || !makes_parents(ctx)) return result;
  if (at.mount.file_system->traits().control) return result;
  auto made = table_.ensure_parent_dirs(ctx, at.path, kDefaultDirMode);
  if (!made) {
    result = std::unexpected(std::move(made.error()));
    return result;
  }
  return operation();
}

Answer<uint64_t> ClientWriter::write(const Context& ctx, std::string_view path, std::string_view data) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::write, at); !resolved)
    return std::unexpected(std::move(resolved.error()));
  auto held = locks_.hold(ctx, {{&at, false}});
  if (!held) return std::unexpected(std::move(held.error()));
  auto written =
      with_parents(ctx, at, [&] { return at.mount.file_system->write(ctx, at.within(), data, 0, WriteFlag::create); });
  if (!written) return std::unexpected(raised(written.error(), at.plugin(), Call::write));
  return data.size();
}

Answer<void> ClientWriter::create(const Context& ctx, std::string_view path) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::make, at); !resolved) return resolved;
  auto held = locks_.hold(ctx, {{&at, false}}, Call::make);
  if (!held) return std::unexpected(std::move(held.error()));
  return to_answer(with_parents(ctx, at, [&] { return at.mount.file_system->create(ctx, at.within()); }), at,
                   Call::make);
}

Answer<void> ClientWriter::lock_and_touch(const Context& ctx, const ResolvedPath& at) {
  if (is_lock_file_name(at.path.name())) return reject_lock_file(at.within());
  auto held = locks_.hold(ctx, {{&at, false}});
  if (!held) return std::unexpected(std::move(held.error()));
  FileSystem& fs = *at.mount.file_system;
  return to_answer(with_parents(ctx, at, [&] { return fs.touch(ctx, at.within()); }), at, Call::touch);
}

Answer<void> ClientWriter::touch(const Context& ctx, std::string_view path) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::read, at); !resolved) return resolved;
  const auto info = at.mount.file_system->stat(ctx, at.within());
  if (info && info->is_dir() && at.plugin() != "queuefs") {
    return to_answer(Result<void>(fail(ErrorCode::is_a_directory, std::string(at.within().text()))), at, Call::touch);
  }
  auto touched = lock_and_touch(ctx, at);
  // If upstream cannot create the file, it tries to read and rewrite it, and reports the error of that read.
  if (touched || info || at.plugin() == "queuefs") return touched;
  return raise("AGFSNotFoundError", fmt::format("not found: {}", at.within().text()));
}

Answer<void> ClientWriter::mkdir(const Context& ctx, std::string_view path, uint32_t mode) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::make_dir, at); !resolved) return resolved;
  return to_answer(at.mount.file_system->mkdir(ctx, at.within(), mode), at, Call::make_dir);
}

Answer<void> ClientWriter::ensure_parent_dirs(const Context& ctx, std::string_view path, uint32_t mode) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::make_parents, at); !resolved) return resolved;
  return to_answer(at.mount.file_system->ensure_parent_dirs(ctx, at.within(), mode), at, Call::make_parents);
}

Answer<void> ClientWriter::remove(const Context& ctx, std::string_view path, bool recursive) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::remove, at); !resolved) {
    if (resolved.error().type != "AGFSNotFoundError") return resolved;
    return raise("AGFSNotFoundError", fmt::format("not found: {}", path));
  }
  if (!recursive && !at.mount.file_system->traits().control) {
    const auto there = at.mount.file_system->stat(ctx, at.within());
    if (!there && is_missing(there.error())) return raise("AGFSNotFoundError", fmt::format("not found: {}", path));
  }
  const Call call = recursive ? Call::remove_all : Call::remove;
  auto held = locks_.hold(ctx, {{&at, recursive}}, call, false);
  if (!held) return std::unexpected(std::move(held.error()));
  Result<void> removed = path_locks_.remove(table_, ctx, at.path, recursive);
  // Upstream names the path as the caller wrote it.
  if (!removed && is_missing(removed.error()) && !at.mount.file_system->traits().control) {
    return raise("AGFSNotFoundError", fmt::format("not found: {}", path));
  }
  return to_answer(std::move(removed), at, call);
}

Answer<void> ClientWriter::rename(const Context& ctx, std::string_view from, std::string_view to) {
  ResolvedPath source;
  if (auto resolved = resolver_.resolve(from, Call::rename, source); !resolved) return resolved;
  ResolvedPath target;
  if (auto resolved = resolver_.resolve(to, Call::rename, target); !resolved) return resolved;
  const auto moved = source.mount.file_system->stat(ctx, source.within());
  const bool is_dir = moved && moved->is_dir();
  const bool crosses = source.mount.path != target.mount.path;
  if (crosses && source.mount.file_system->traits().control) {
    return raise("AGFSInvalidOperationError", "invalid operation: Cannot rename across different mount points");
  }
  auto held = locks_.hold(ctx, {{&source, is_dir}, {&target, false}}, Call::rename, moved.has_value());
  if (!held) return std::unexpected(std::move(held.error()));
  if (crosses) {
    return raise("AGFSInvalidOperationError", "invalid operation: Cannot rename across different mount points");
  }
  if (source.plugin() == "memfs" && source.path != target.path) {
    // Upstream's memfs does not replace an existing target.
    const auto there = table_.exists(ctx, target.path);
    if (there && *there && moved) {
      return raise("AGFSAlreadyExistsError", fmt::format("already exists: {}", target.within().text()));
    }
  }
  auto removal = to_answer(path_locks_.begin_removal(source.path), source, Call::rename);
  if (!removal) return std::unexpected(std::move(removal.error()));
  auto result = table_.rename(ctx, source.path, target.path);
  if (!result && is_missing(result.error()) && moved && makes_parents(ctx)) {
    auto made = table_.ensure_parent_dirs(ctx, target.path, kDefaultDirMode);
    if (!made) return to_answer(std::move(made), target, Call::make_parents);
    result = table_.rename(ctx, source.path, target.path);
  }
  if (result) removal->renamed_to(target.path);
  return to_answer(std::move(result), source, Call::rename);
}

Answer<bool> ClientWriter::copy_within_mount(const Context& ctx, std::string_view from, std::string_view to) {
  ResolvedPath source;
  if (auto resolved = resolver_.resolve(from, Call::read, source); !resolved)
    return std::unexpected(std::move(resolved.error()));
  ResolvedPath target;
  if (auto resolved = resolver_.resolve(to, Call::copy, target); !resolved)
    return std::unexpected(std::move(resolved.error()));
  if (source.path == target.path) return true;
  if (source.mount.path != target.mount.path) return false;
  const auto info = source.mount.file_system->stat(ctx, source.within());
  const bool is_file = info && !info->is_dir();
  auto held = locks_.hold(ctx, {{&target, false}}, Call::copy, is_file);
  if (!held && !is_file && held.error().type == "AGFSNotFoundError") {
    const Error error = info ? Error{ErrorCode::is_a_directory, std::string(source.within().text())} : info.error();
    return std::unexpected(raised(error, source.plugin(), Call::other));
  }
  if (!held) return std::unexpected(std::move(held.error()));
  auto copied = table_.copy(ctx, source.path, target.path);
  if (copied) return true;
  const bool of_source = copied.error().message == source.within().text();
  return std::unexpected(raised(copied.error(), source.plugin(), of_source ? Call::other : Call::copy));
}

Answer<void> ClientWriter::chmod(const Context& ctx, std::string_view path, uint32_t mode) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::other, at); !resolved) return resolved;
  return to_answer(at.mount.file_system->chmod(ctx, at.within(), mode), at, Call::other);
}

Answer<std::vector<WrittenPart>> ClientWriter::write_context(const Context& ctx, std::string_view path,
                                                             const ContextFiles& files) {
  ResolvedPath at;
  if (auto resolved = resolver_.resolve(path, Call::write, at); !resolved)
    return std::unexpected(std::move(resolved.error()));
  std::deque<std::string> texts;  // deques, because the elements must not move
  std::deque<ResolvedPath> parts;
  std::vector<ClientLocks::Target> wanted;
  const std::string below = at.path.is_root() ? "/" : std::string(at.path.text()) + "/";
  const std::pair<std::string_view, bool> names[] = {{files.content_name, files.content.has_value()},
                                                     {kAbstractName, files.abstract.has_value()},
                                                     {kOverviewName, files.overview.has_value()}};
  for (const auto& [name, given] : names) {
    if (!given) continue;
    const std::string& text = texts.emplace_back(below + std::string(name));
    ResolvedPath& part = parts.emplace_back();
    if (auto resolved = resolver_.resolve(text, Call::write, part); !resolved) {
      return std::unexpected(std::move(resolved.error()));
    }
    wanted.push_back({&part, false});
  }
  auto held = locks_.hold(ctx, wanted);
  if (!held) return std::unexpected(std::move(held.error()));
  auto written = ragfs::write_context(table_, ctx, at.path, files);
  if (!written) return std::unexpected(raised(written.error(), at.plugin(), Call::write));
  std::vector<WrittenPart> out;
  for (WrittenFile& file : *written) {
    WrittenPart part{file.path.text(), Answer<uint64_t>()};
    if (file.result) {
      part.bytes = file.result->bytes;
    } else {
      part.bytes = std::unexpected(raised(file.result.error(), at.plugin(), Call::write));
    }
    out.push_back(std::move(part));
  }
  return out;
}

}  // namespace ragfs::openviking
