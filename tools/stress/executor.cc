#include "tools/stress/executor.h"

#include <fmt/format.h>

#include <map>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/cache/cached_file_system.h"

namespace ragfs::stress {
namespace {

constexpr uint64_t kRangeOffset = 1;
constexpr uint64_t kRangeSize = 24;

// True for errors that the state of the tree can explain.
bool is_path_error(ErrorCode code) {
  switch (code) {
    case ErrorCode::not_found:
    case ErrorCode::already_exists:
    case ErrorCode::not_a_directory:
    case ErrorCode::is_a_directory:
    case ErrorCode::directory_not_empty:
    case ErrorCode::invalid_operation: return true;
    default: return false;
  }
}

template <typename T>
Result<void> as_void(const Result<T>& result) {
  return result ? Result<void>{} : std::unexpected(result.error());
}

// Half of the calls try the non-blocking variant (try_read, try_stat or try_tree) first.
bool uses_fast_path(const Operation& op) { return op.number % 2 == 0; }

Result<Bytes> read_whole(FileSystem& fs, const Context& ctx, PathView path, bool try_first) {
  std::optional<Bytes> cached;
  if (try_first) cached = fs.try_read(ctx, path);
  return cached ? Result<Bytes>(*std::move(cached)) : fs.read(ctx, path, 0, 0);
}

Result<FileInfo> stat_of(FileSystem& fs, const Context& ctx, PathView path, bool try_first) {
  std::optional<FileInfo> cached;
  if (try_first) cached = fs.try_stat(ctx, path);
  return cached ? Result<FileInfo>(*std::move(cached)) : fs.stat(ctx, path);
}

Result<std::vector<TreeEntry>> tree_of(FileSystem& fs, const Context& ctx, PathView path, bool try_first) {
  TreeOptions options;
  options.show_hidden = true;
  std::vector<TreeEntry> entries;
  const bool hit = try_first && fs.try_tree(ctx, path, options, [&](const TreeNode& node) {
    const std::string parent(node.dir == "/" ? "" : node.dir);
    entries.push_back({parent + "/" + std::string(node.name), {}, node.info()});
    return true;
  });
  return hit ? std::move(entries) : fs.tree(ctx, path, options);
}

}  // namespace

struct Executor::Call {
  const Operation& op;
  FileSystem& fs;
  const Path& path;
  Context ctx;
  Outcome out;
};

Outcome Executor::run(const Operation& op, size_t reader) {
  Call call{op, *mounts_[op.mount % mounts_.size()], oracle_.path(op.path), {}, {}};
  call.ctx.bypass.cache = op.bypass_cache;
  call.out.status = "ok";
  call.out.start = oracle_.begin_read(reader);
  switch (op.kind) {
    case OpKind::read:
    case OpKind::read_range:
    case OpKind::read_file:
    case OpKind::stat:
    case OpKind::exists: read(call); break;
    case OpKind::list: list(call); break;
    case OpKind::tree: tree(call); break;
    case OpKind::glob: glob(call); break;
    case OpKind::grep: grep(call); break;
    case OpKind::read_many:
    case OpKind::stat_many: read_many(call); break;
    default: mutate(call); break;
  }
  oracle_.end_read(reader);
  if (call.out.violation) {
    call.out.violation->operation = op_name(op.kind);
    call.out.status = "VIOLATION";
  }
  return std::move(call.out);
}

void Executor::check_error(Call& call, const Error& error, bool is_expected) {
  call.out.status = kind_name(error.code);
  if (is_expected) return;
  if (backend_fails_ && (error.code == ErrorCode::io || error.code == ErrorCode::timeout)) return;
  const bool rejected = error.code == ErrorCode::cache_not_updated || error.code == ErrorCode::unavailable;
  if (strict_ && is_mutation(call.op.kind) && rejected) return;
  Violation violation;
  violation.kind = "unexpected error";
  violation.path = call.path.text();
  violation.start = call.out.start;
  violation.end = call.out.end;
  violation.seen = error.text();
  call.out.violation = std::move(violation);
}

template <typename T>
void Executor::check(Call& call, size_t index, Aspect aspect, const Result<T>& result,
                     const std::optional<PathState>& seen) {
  if (!result) check_error(call, result.error(), seen.has_value());
  if (seen && !call.out.violation) {
    call.out.violation = oracle_.check(index, aspect, *seen, call.out.start, call.out.end);
  }
}

void Executor::read(Call& call) {
  const size_t index = call.op.path;
  switch (call.op.kind) {
    case OpKind::read_range: {
      const Result<Bytes> range = call.fs.read(call.ctx, call.path, kRangeOffset, kRangeSize);
      call.out.end = oracle_.now();
      if (range) {
        call.out.violation =
            oracle_.check_range(index, range->view(), kRangeOffset, kRangeSize, call.out.start, call.out.end);
      } else {
        check(call, index, Aspect::content, range, PathState::of_content(range));
      }
      return;
    }
    case OpKind::read_file: {
      const Result<FileContent> file = call.fs.read_file(call.ctx, call.path);
      call.out.end = oracle_.now();
      const Result<Bytes> content = file ? Result<Bytes>(file->data) : std::unexpected(file.error());
      check(call, index, Aspect::content, content, PathState::of_content(content));
      if (!file || call.out.violation) return;
      const Result<FileInfo> entry = FileInfo{"", file->meta.size, file->meta.mode, file->meta.mtime_ns};
      check(call, index, Aspect::entry, entry, PathState::of_entry(entry));
      return;
    }
    case OpKind::stat: {
      const Result<FileInfo> entry = stat_of(call.fs, call.ctx, call.path, uses_fast_path(call.op));
      call.out.end = oracle_.now();
      check(call, index, Aspect::entry, entry, PathState::of_entry(entry));
      return;
    }
    case OpKind::exists: {
      const Result<bool> exists = call.fs.exists(call.ctx, call.path);
      call.out.end = oracle_.now();
      if (!exists) return check_error(call, exists.error(), false);
      call.out.violation = oracle_.check_presence(index, *exists, call.out.start, call.out.end);
      return;
    }
    default: {
      const Result<Bytes> content = read_whole(call.fs, call.ctx, call.path, uses_fast_path(call.op));
      call.out.end = oracle_.now();
      check(call, index, Aspect::content, content, PathState::of_content(content));
      return;
    }
  }
}

// Reads the operation's two paths and the path that follows the first. Each result is checked separately.
void Executor::read_many(Call& call) {
  const std::vector<size_t> indexes = {call.op.path, call.op.other, (call.op.path + 1) % oracle_.size()};
  std::vector<PathView> paths;
  for (const size_t index : indexes) paths.push_back(oracle_.path(index));
  std::vector<Result<Bytes>> contents;
  std::vector<Result<FileInfo>> entries;
  const bool reads = call.op.kind == OpKind::read_many;
  if (reads) {
    contents = call.fs.read_many(call.ctx, paths);
  } else {
    entries = call.fs.stat_many(call.ctx, paths);
  }
  call.out.end = oracle_.now();
  for (size_t i = 0; i < indexes.size() && !call.out.violation; ++i) {
    if (reads) {
      check(call, indexes[i], Aspect::content, contents[i], PathState::of_content(contents[i]));
    } else {
      check(call, indexes[i], Aspect::entry, entries[i], PathState::of_entry(entries[i]));
    }
  }
}

void Executor::list(Call& call) {
  const Result<std::vector<FileInfo>> entries = call.fs.read_dir(call.ctx, call.path);
  call.out.end = oracle_.now();
  check(call, call.op.path, Aspect::listing, entries, PathState::of_listing(entries, false));
  if (call.out.violation) call.out.violation->seen = PathState::of_listing(entries, true)->text;
}

// Splits the tree into one listing per directory and checks each separately.
void Executor::tree(Call& call) {
  const Result<std::vector<TreeEntry>> entries = tree_of(call.fs, call.ctx, call.path, uses_fast_path(call.op));
  call.out.end = oracle_.now();
  if (!entries) return check_error(call, entries.error(), is_path_error(entries.error().code));
  std::map<std::string, std::vector<FileInfo>> listings;
  listings[call.path.text()];
  for (const TreeEntry& entry : *entries) {
    if (entry.info.is_dir()) listings[entry.path];
    listings[std::string(PathView::from_normal(entry.path).parent().text())].push_back(entry.info);
  }
  for (const auto& [directory, infos] : listings) {
    const size_t index = oracle_.find(directory);
    if (index == Oracle::kNotTracked) continue;
    // A directory that was removed during the walk appears empty.
    if (infos.empty() && oracle_.was_not_directory(index, call.out.start, call.out.end)) continue;
    const Result<std::vector<FileInfo>> listing = infos;
    check(call, index, Aspect::listing, listing, PathState::of_listing(listing, false));
    if (!call.out.violation) continue;
    call.out.violation->seen = PathState::of_listing(listing, true)->text;
    return;
  }
}

void Executor::glob(Call& call) {
  GlobOptions options;
  options.show_hidden = true;
  const Result<GlobPage> page = call.fs.glob(call.ctx, call.path, "**/*.md", options);
  call.out.end = oracle_.now();
  if (!page) return check_error(call, page.error(), is_path_error(page.error().code));
  for (const GlobEntry& entry : page->entries) {
    const Result<Path> path = Path::parse(entry.path);
    const size_t index = path ? oracle_.find(path->text()) : Oracle::kNotTracked;
    if (index == Oracle::kNotTracked) continue;
    call.out.violation = oracle_.check_presence(index, true, call.out.start, call.out.end);
    if (call.out.violation) return;
  }
}

void Executor::grep(Call& call) {
  GrepOptions options;
  options.pattern = "v[0-9a-f]{16}";
  std::vector<GrepMatch> matches;
  const Result<void> result = call.fs.grep(call.ctx, call.path, options, [&](GrepMatch&& match) {
    matches.push_back(std::move(match));
    return true;
  });
  call.out.end = oracle_.now();
  if (!result) return check_error(call, result.error(), is_path_error(result.error().code));
  for (const GrepMatch& match : matches) {
    const size_t index = oracle_.find(call.path.text() + "/" + match.file);
    if (index == Oracle::kNotTracked) continue;
    const Result<Bytes> line = Bytes::copy(match.content);
    check(call, index, Aspect::content, line, PathState::of_content(line));
    if (call.out.violation) return;
  }
}

void Executor::mutate(Call& call) {
  const bool is_file_operation = call.op.kind < OpKind::copy;
  Result<void> result = is_file_operation ? mutate_file(call) : mutate_namespace(call);
  if (!result && result.error().code == ErrorCode::not_found && call.op.kind == OpKind::write) {
    // The parent directory was removed. Recreate it and retry.
    result = call.fs.ensure_parent_dirs(call.ctx, call.path, kDefaultDirMode);
    if (result) result = mutate_file(call);
  }
  call.out.end = oracle_.now();
  if (!result) check_error(call, result.error(), is_path_error(result.error().code));
}

Result<void> Executor::mutate_file(Call& call) {
  const auto& [op, fs, path, ctx, out] = call;
  const std::string bytes = content_of(path.text(), op.number);
  switch (op.kind) {
    case OpKind::write_new: return as_void(fs.write(ctx, path, bytes, 0, WriteFlag::create_new));
    case OpKind::append: return as_void(fs.write(ctx, path, fmt::format("+{:x}", op.number), 0, WriteFlag::append));
    case OpKind::overwrite: return as_void(fs.write(ctx, path, fmt::format("{:016x}", op.number), 1, WriteFlag::none));
    case OpKind::truncate: return fs.truncate(ctx, path, op.number % 60);
    case OpKind::create: return fs.create(ctx, path);
    case OpKind::touch: return fs.touch(ctx, path);
    case OpKind::chmod: {
      const Result<void> changed = fs.chmod(ctx, path, 0700 | static_cast<uint32_t>(op.number & 077));
      // S3 has no modes.
      return !changed && changed.error().code == ErrorCode::not_supported ? Result<void>() : changed;
    }
    case OpKind::remove: return fs.remove(ctx, path);
    case OpKind::compare_and_write:
    case OpKind::compare_and_remove: {
      const Result<Bytes> expected = backend_.read(ctx, path, 0, 0);
      if (!expected) return {};
      if (op.kind == OpKind::compare_and_remove) return as_void(fs.compare_and_remove(ctx, path, expected->view()));
      return as_void(fs.compare_and_write(ctx, path, expected->view(), bytes));
    }
    case OpKind::write_many: {
      const Path& other = oracle_.path(op.other);
      const std::string other_bytes = content_of(other.text(), op.number);
      std::vector<WriteItem> items = {{path, bytes}};
      if (path != other) items.push_back({other, other_bytes});
      for (const Result<WriteResult>& written : fs.write_many(ctx, items)) {
        RAGFS_RETURN_IF_ERROR(written);
      }
      return {};
    }
    default: return as_void(fs.write(ctx, path, bytes, 0, WriteFlag::create));
  }
}

Result<void> Executor::mutate_namespace(Call& call) {
  const auto& [op, fs, path, ctx, out] = call;
  const Path& other = oracle_.path(op.other);
  switch (op.kind) {
    case OpKind::copy: {
      if (op.number % 2 == 0) return as_void(fs.copy(ctx, path, other));
      // Use a batch. Its second item has no source, so it cannot create a path that the oracle does not track.
      const PathView missing = PathView::from_normal("/acct/nothing");
      const CopyItem items[] = {{path, other}, {missing, PathView::from_normal("/acct/nothing-more")}};
      return as_void(fs.copy_many(ctx, items).front());
    }
    case OpKind::replace: return fs.replace(ctx, path, other);
    case OpKind::mkdir: return fs.mkdir(ctx, path, kDefaultDirMode);
    case OpKind::ensure_parents: return fs.ensure_parent_dirs(ctx, path, kDefaultDirMode);
    case OpKind::remove_all: return fs.remove_all(ctx, path);
    case OpKind::invalidate: {
      auto* cached = dynamic_cast<CachedFileSystem*>(&fs);
      return cached == nullptr ? Result<void>{} : cached->invalidate(ctx, path);
    }
    default: return fs.rename(ctx, path, other);
  }
}

}  // namespace ragfs::stress
