#include "python/bind_tree.h"

#include <sys/stat.h>

#include <algorithm>
#include <cerrno>
#include <cmath>
#include <cstring>
#include <deque>
#include <memory>
#include <optional>
#include <string>
#include <tuple>
#include <utility>
#include <vector>

#include "python/convert.h"
#include "python/gil.h"
#include "python/tree_reports.h"
#include "ragfs/backends/local/local_status.h"
#include "ragfs/base/file_io.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/config/scalars.h"
#include "ragfs/fs/append_or_create.h"
#include "ragfs/fs/bulk_work.h"
#include "ragfs/fs/errno_of.h"
#include "ragfs/fs/file_reader.h"
#include "ragfs/fs/with_parents.h"
#include "ragfs/runtime/tree/index_guard.h"
#include "ragfs/runtime/tree/openviking_locks.h"
#include "ragfs/runtime/tree/tree_choice.h"

namespace ragfs::python {
namespace {

constexpr uint64_t kTreeChunkBytes = 32 << 20;  // bounds the memory that a large read needs besides its result
constexpr int64_t kTreeCloseTimeoutMs = 5'000;
constexpr size_t kTreeCheckThreads = 16;

// The size, modification time and version of a file: FileMeta in a form that Python can hold.
using FileState = std::tuple<uint64_t, int64_t, py::bytes>;

// Like the module os, this keeps the bytes of a name that are not UTF-8 as surrogates, so that the name can be reused.
py::object name_object(std::string_view name) {
  return checked_object(PyUnicode_DecodeUTF8(name.data(), static_cast<Py_ssize_t>(name.size()), "surrogateescape"));
}

std::string name_bytes(const py::str& name) {
  return py::bytes(checked_object(PyUnicode_AsEncodedString(name.ptr(), "utf-8", "surrogateescape")));
}

// A FUSE mount must report these failures as EIO, but Python has TimeoutError and ConnectionError for them.
int python_errno_of(const Error& error) {
  if (error.code == ErrorCode::timeout) return ETIMEDOUT;
  if (error.code == ErrorCode::network) return ECONNABORTED;
  if (error.code == ErrorCode::mount_point_not_found) return ENOENT;
  return errno_of(error);
}

// The constructor of OSError chooses the subclass, such as FileNotFoundError.
py::object os_error_object(const Error& error, const py::handle path) {
  const int number = python_errno_of(error);
  const bool is_only_path = error.detail() == name_bytes(py::str(path));
  std::string message = is_only_path ? std::strerror(number) : error.text();
  if (IndexGuard::is_refusal(error)) message = IndexGuard::text_for_python(error);
  const py::object text = python::text_object(message);
  return call_python(py::reinterpret_borrow<py::object>(PyExc_OSError), number, text, path);
}

[[noreturn]] void throw_object(const py::object& exception) {
  PyErr_SetObject(PyExceptionInstance_Class(exception.ptr()), exception.ptr());
  throw py::error_already_set();
}

template <typename T>
T value_or_os_error(Result<T> result, const py::handle path) {
  if (!result) throw_object(os_error_object(result.error(), path));
  if constexpr (!std::is_void_v<T>) return *std::move(result);
}

Path tree_path_of(const py::str& path) { return value_or_os_error(Path::parse(name_bytes(path)), path); }

std::vector<Path> tree_paths_of(const std::vector<py::str>& names) {
  std::vector<Path> paths;
  paths.reserve(names.size());
  for (const py::str& name : names) paths.push_back(tree_path_of(name));
  return paths;
}

// The texts of fsspec_info(). They are created once and never freed, because a listing needs them for each entry.
struct FsspecWords {
  static py::handle word(const char* text) { return checked_object(PyUnicode_InternFromString(text)).release(); }

  py::handle name = word("name");
  py::handle size = word("size");
  py::handle type = word("type");
  py::handle mode = word("mode");
  py::handle mtime = word("mtime");
  py::handle file = word("file");
  py::handle directory = word("directory");
  py::handle other = word("other");
};

// Returns the description of a file in fsspec's form.
py::object fsspec_info(std::string_view path, const FileInfo& info) {
  static const FsspecWords words;
  py::handle type = words.other;
  uint32_t mode = info.mode;
  if (info.kind != FileKind::other) {
    type = info.is_dir() ? words.directory : words.file;
    mode |= info.is_dir() ? S_IFDIR : S_IFREG;
  }
  py::dict out;
  set_item(out.ptr(), words.name.ptr(), name_object(path).release().ptr());
  set_item(out.ptr(), words.size.ptr(), PyLong_FromUnsignedLongLong(info.is_dir() ? 0 : info.size));
  set_item(out.ptr(), words.type.ptr(), type.inc_ref().ptr());
  set_item(out.ptr(), words.mode.ptr(), PyLong_FromUnsignedLong(mode));
  set_item(out.ptr(), words.mtime.ptr(), PyFloat_FromDouble(static_cast<double>(info.mtime_ns) / kNsPerSec));
  return out;
}

// Returns the contents of the open regular file `fd`. Reading them fails once the file has changed.
Result<DataSource> source_of_descriptor(int fd) {
  struct stat before = {};
  if (::fstat(fd, &before) != 0) return std::unexpected(error_from_errno(errno, "the local file"));
  const auto read_part = [fd, before](uint64_t offset, uint64_t size) -> Result<Bytes> {
    ByteBuffer buffer(size);
    const ssize_t n = pread_fully(PosixFiles::system(), fd, buffer.data(), size, static_cast<off_t>(offset));
    if (n < 0) return std::unexpected(error_from_errno(static_cast<int>(-n), "the local file"));
    struct stat after = {};
    if (std::cmp_equal(n, size) && ::fstat(fd, &after) == 0 && same_state(before, after)) {
      return std::move(buffer).take(size);
    }
    return fail(ErrorCode::io, "the local file changed while it was read; try again");
  };
  return DataSource{static_cast<uint64_t>(before.st_size), read_part};
}

Result<std::unique_ptr<Instance>> open_chosen_tree(const TreeChoice& choice, double timeout_s) {
  RAGFS_RETURN_IF_ERROR(check_tree_choice(choice));
  RAGFS_ASSIGN_OR_RETURN(Config config, load_tree_config(choice, MountsNeeded::yes));
  RAGFS_RETURN_IF_ERROR(apply_tree_choice(choice, config));
  if (timeout_s > 0) config.pathlock.lock_timeout_secs = timeout_s;
  return open_tree(choice, config, MirrorStart::with_first_write);
}

class BoundTree {
 public:
  BoundTree(const TreeChoice& choice, double timeout_s, bool bypass_cache)
      : timeout_ms_(std::llround(std::ceil(timeout_s * 1000))), bypass_cache_(bypass_cache) {
    auto opened = without_gil([&] { return open_chosen_tree(choice, timeout_s); });
    if (!opened) throw_verbatim({"ValueError", opened.error().message});
    instance_ = *std::move(opened);
  }
  ~BoundTree() {
    without_gil_or_signals([&] { instance_.reset(); });  // waits for the cache's pending work
  }
  BoundTree(const BoundTree&) = delete;
  BoundTree& operator=(const BoundTree&) = delete;

  py::list warnings() const {
    py::list out;
    for (const std::string& warning : instance_->config().warnings) out.append(python::text_object(warning));
    return out;
  }

  // Finishes the pending work of the cache and the backups. Later calls still work, without the cache.
  void close() {
    value_or_os_error(without_gil([&] { return instance_->close(Deadline::in_ms(kTreeCloseTimeoutMs)); }),
                      py::str("/"));
  }

  py::dict stats() const { return tree_stats(*instance_); }
  py::list mounts() const { return tree_mounts(*instance_); }

  void require_revalidation(const py::str& name) {
    const Path path = tree_path_of(name);
    without_gil([&] {
      if (const CacheManager* cache = instance_->cache()) cache->commands().require_revalidation(path);
    });
  }

  // --- Reading ---

  py::object read(const py::str& name, uint64_t offset, uint64_t size) {
    const Path path = tree_path_of(name);
    const Context ctx = context();
    if (offset == 0 && size == 0) {
      if (const std::optional<Bytes> hit = fs().try_read(ctx, path)) return bytes_object(hit->view());
    }
    return bytes_object(blocking(name, [&] { return fs().read(ctx, path, offset, size); }).view());
  }

  py::list read_many(const std::vector<py::str>& names) {
    std::vector<Result<Path>> paths;
    paths.reserve(names.size());  // the views must stay valid
    std::vector<PathView> valid;
    for (const py::str& name : names) {
      if (paths.emplace_back(Path::parse(name_bytes(name)))) valid.push_back(paths.back()->view());
    }
    std::vector<Result<Bytes>> results = without_gil([&] { return fs().read_many(context(), valid); });
    py::list out;
    auto next = results.begin();
    for (size_t i = 0; i < names.size(); ++i) {
      const Result<Bytes> result = paths[i] ? std::move(*next++) : std::unexpected(paths[i].error());
      out.append(result ? bytes_object(result->view()) : os_error_object(result.error(), names[i]));
    }
    return out;
  }

  // Returns the first `size` bytes and the state of a file, or all of it if its mount cannot read a part.
  std::pair<py::object, FileState> read_start(const py::str& name, uint64_t size) {
    const Path path = tree_path_of(name);
    const bool reads_whole = instance_->reads_whole(path) || instance_->is_control(path);
    // The caller may go on to read the rest, so the cache must not offer the start of a version that is gone.
    const ReadRange start{.size = size, .following_bytes = FileReader::kToEnd - size};
    const FileContent content =
        blocking(name, [&] { return fs().read_range(context(), path, reads_whole ? ReadRange() : start); });
    const uint64_t file_bytes = reads_whole ? content.data.size() : content.meta.size;
    return {bytes_object(content.data.view()), {file_bytes, content.meta.mtime_ns, content.meta.version}};
  }

  // Returns exactly `size` bytes at `offset`. Fails if the file is no longer in the `state` of read_start().
  py::object read_part(const py::str& name, const FileState& state, uint64_t offset, uint64_t size) {
    const Path path = tree_path_of(name);
    FileReader reader(fs(), path, offset, size);
    reader.allow_skips();
    reader.expect({.size = std::get<0>(state), .mtime_ns = std::get<1>(state), .version = std::get<2>(state)});
    py::object out = checked_object(PyBytes_FromStringAndSize(nullptr, static_cast<Py_ssize_t>(size)));
    char* const buffer = PyBytes_AS_STRING(out.ptr());
    blocking(name, [&]() -> Result<void> {
      const Context ctx = context();
      for (char* end = buffer; end != buffer + size;) {
        RAGFS_ASSIGN_OR_RETURN(const FileContent chunk, reader.next_split(ctx, kTreeChunkBytes));
        const uint64_t bytes = chunk.size_bytes();
        if (bytes == 0 || std::cmp_greater(bytes, buffer + size - end)) {
          return fail(ErrorCode::io, "changed while it was read; try again");
        }
        end = std::ranges::copy(chunk.data.view(), end).out;
        for (const Bytes& piece : chunk.more) end = std::ranges::copy(piece.view(), end).out;
      }
      return {};
    });
    return out;
  }

  py::object version(const py::str& name) {
    const Path path = tree_path_of(name);
    return bytes_object(blocking(name, [&] { return fs().version(context(), path); }));
  }

  // With `is_checked`, this asks the storage wherever a read of the file would, and with `is_uncached` everywhere.
  py::object info(const py::str& name, bool is_checked, bool is_uncached) {
    const Path path = tree_path_of(name);
    const Context ctx = context(is_uncached || (is_checked && instance_->checks_content(path)));
    if (const std::optional<FileInfo> hit = fs().try_stat(ctx, path)) return fsspec_info(path.text(), *hit);
    return fsspec_info(path.text(), blocking(name, [&] { return fs().stat(ctx, path); }));
  }

  py::list entries(const py::str& name, bool is_uncached) {
    const Path path = tree_path_of(name);
    const std::vector<FileInfo> found =
        blocking(name, [&] { return fs().read_dir(context(is_uncached), path, {.prefetch_abstracts = false}); });
    const std::string prefix = path.view().is_root() ? "/" : path.text() + "/";
    const CollectorPause pause;
    py::list out;
    for (const FileInfo& entry : found) out.append(fsspec_info(prefix + entry.name, entry));
    return out;
  }

  // Asks the storage wherever a read of one of the files would, and with `is_uncached` everywhere.
  py::list entries_below(const py::str& name, std::optional<uint64_t> levels, bool is_uncached) {
    const Path path = tree_path_of(name);
    const Context ctx = context(is_uncached || checks_content_at(path));
    TreeOptions options;
    options.show_hidden = true;
    options.level_limit = levels;
    const std::vector<TreeEntry> found = blocking(name, [&] { return fs().tree(ctx, path, options); });
    const CollectorPause pause;
    py::list out;
    for (const TreeEntry& entry : found) out.append(fsspec_info(entry.path, entry.info));
    return out;
  }

  // --- Mutations. Those that create a path also create its missing ancestors, except mkdir(). ---

  // False if write_from() would hold the whole file in memory, as on an encrypted mount.
  bool streams_writes(const py::str& name) const {
    const Result<Mount> mount = instance_->table().mount_of(tree_path_of(name));
    return mount && mount->file_system->traits().costs.streams_writes;
  }

  // True if a directory exists as soon as it has a file, as in S3.
  bool implies_directories(const py::str& name) const {
    const Result<Mount> mount = instance_->table().mount_of(tree_path_of(name));
    return mount && mount->file_system->traits().has_prefix_directories();
  }

  // Tries all paths, which must be distinct, and then raises the first error.
  void write_many(const std::vector<py::str>& names, const std::vector<py::buffer>& contents) {
    const std::vector<Path> paths = tree_paths_of(names);
    std::deque<WriteData> buffers;
    std::vector<WriteItem> items;
    items.reserve(paths.size());
    for (size_t i = 0; i < paths.size(); ++i) {
      items.emplace_back(paths[i].view(), buffers.emplace_back(contents.at(i)).view());
    }
    raise_first(without_gil([&] { return write_many_with_parents(fs(), context(), items); }), names);
  }

  // With a `version`, this and write_from() replace only that version of the file, and else raise ESTALE.
  // Both return the new version.
  py::object write(const py::str& name, const py::buffer& data, bool must_be_new,
                   const std::optional<std::string>& version, uint32_t mode_mask) {
    const WriteData bytes(data);
    const WriteResult written = creating(name, [&](const Context& ctx, PathView path) {
      return fs().write(ctx, path, bytes.view(), 0, must_be_new ? WriteFlag::create_new : WriteFlag::create,
                        write_options(path, must_be_new, version, mode_mask));
    });
    return bytes_object(written.meta.version);
  }

  py::object write_from(const py::str& name, int fd, bool must_be_new, const std::optional<std::string>& version,
                        uint32_t mode_mask) {
    const DataSource source = value_or_os_error(source_of_descriptor(fd), name);
    const WriteResult written = creating(name, [&](const Context& ctx, PathView path) {
      return fs().write_from(ctx, path, source, must_be_new ? WriteFlag::create_new : WriteFlag::create,
                             write_options(path, must_be_new, version, mode_mask));
    });
    return bytes_object(written.meta.version);
  }

  void append(const py::str& name, const py::buffer& data) {
    const WriteData bytes(data);
    creating(name, [&](const Context& ctx, PathView path) { return append_or_create(fs(), ctx, path, bytes.view()); });
  }

  void touch(const py::str& name) {
    creating(name, [&](const Context& ctx, PathView path) { return fs().touch(ctx, path); });
  }

  void mkdir(const py::str& name, bool creates_parents, uint32_t mode) {
    const auto make = [&](const Context& ctx, PathView path) -> Result<void> {
      if (path.is_root()) return fail_at(ErrorCode::already_exists, path);
      return fs().mkdir(ctx, path, mode);
    };
    if (creates_parents) {
      creating(name, make);
      return;
    }
    const Path path = tree_path_of(name);
    blocking(name, [&] { return make(context(), path); });
  }

  // `accepted_risk` is the number of an IndexRisk.
  void check_removals(const std::vector<py::str>& names, bool recursive, uint8_t accepted_risk) {
    const std::vector<Path> paths = tree_paths_of(names);
    std::vector<PathLockRequest> locks;
    locks.reserve(paths.size());
    for (const Path& path : paths) locks.push_back({path, recursive ? PathLockKind::subtree : PathLockKind::exact});
    std::vector<Result<void>> results(paths.size());
    without_gil([&] {
      // One search for OpenViking's storage serves all checks. They repeat it after an error, and report that.
      OpenVikingLocks* const storages = instance_->openviking_locks();
      if (storages != nullptr && locks.size() > 1) (void)storages->find(context(), locks);
      run_in_parallel({}, {kTreeCheckThreads}, paths.size(), [&](size_t i) {
        results[i] = guard(accepted_risk).check_removal(context(), paths[i], recursive);
      });
    });
    raise_first(results, names);
  }

  // Returns the error of each path, or None. A refusal of the index guard is raised before the first removal.
  py::list remove_many(const std::vector<py::str>& names, uint8_t accepted_risk) {
    check_removals(names, /*recursive=*/false, accepted_risk);
    const std::vector<Path> paths = tree_paths_of(names);
    const std::vector<PathView> views(paths.begin(), paths.end());
    const auto results = without_gil([&] { return fs().remove_many(context(), views); });
    py::list errors;
    for (size_t i = 0; i < names.size(); ++i) {
      errors.append(results[i] ? py::object(py::none()) : os_error_object(results[i].error(), names[i]));
    }
    return errors;
  }

  void remove(const py::str& name, bool recursive, uint8_t accepted_risk) {
    check_removals({name}, recursive, accepted_risk);
    const Path path = tree_path_of(name);
    blocking(name, [&] { return recursive ? fs().remove_all(context(), path) : fs().remove(context(), path); });
  }

  // The caller makes this check before it writes whole files, unless they must be new.
  void check_replacements(const std::vector<py::str>& names, uint8_t accepted_risk) {
    if (names.empty()) return;
    const std::vector<Path> paths = tree_paths_of(names);
    const std::vector<PathView> views(paths.begin(), paths.end());
    // A refusal's message names its file.
    const py::str shown = names.size() == 1 ? names.front() : py::str("/");
    blocking(shown, [&] { return guard(accepted_risk).check_replacements(context(), views); });
  }

  void check_host_replacement(const py::str& name, const std::string& host_path, uint8_t accepted_risk) {
    blocking(name, [&] { return guard(accepted_risk).check_host_replacement(host_path); });
  }

  // The check of a move or a copy of one path. The caller makes it before the first step of a larger change.
  void check_index(const py::str& source, const py::str& target, bool is_move, uint8_t accepted_risk) {
    const Path from = tree_path_of(source);
    const Path to = tree_path_of(target);
    const IndexGuard index = guard(accepted_risk);
    blocking(source,
             [&] { return is_move ? index.check_move(context(), from, to) : index.check_copy(context(), from, to); });
  }

  // The check of a copy between `name` and a path of the host.
  void check_transfer(const py::str& name, const std::string& host_path, bool is_import, uint8_t accepted_risk) {
    const Path path = tree_path_of(name);
    const IndexGuard index = guard(accepted_risk);
    blocking(name, [&] {
      return is_import ? index.check_import(context(), host_path, path)
                       : index.check_export(context(), path, host_path);
    });
  }

  void copy(const py::str& source, const py::str& target) {
    const Path from = tree_path_of(source);
    const Path to = tree_path_of(target);
    blocking(source, [&] { return fs().copy(context(), from, to); });
  }

  // Returns false, and does nothing, if the paths are in different mounts.
  bool rename(const py::str& source, const py::str& target) {
    const Path from = tree_path_of(source);
    const Path to = tree_path_of(target);
    const Result<Mount> from_mount = instance_->table().mount_of(from);
    const Result<Mount> to_mount = instance_->table().mount_of(to);
    if (from_mount && to_mount && from_mount->path != to_mount->path) return false;
    blocking(source, [&]() -> Result<void> {
      const Context ctx = context();
      Result<void> renamed = fs().rename(ctx, from, to);
      if (!lacks_parent(renamed) || !fs().stat(ctx, from)) return renamed;
      RAGFS_RETURN_IF_ERROR(create_missing_parents(fs(), ctx, to));
      return fs().rename(ctx, from, to);
    });
    return true;
  }

 private:
  FileSystem& fs() { return instance_->fs(); }
  IndexGuard guard(uint8_t accepted_risk) { return {*instance_, static_cast<IndexRisk>(accepted_risk)}; }

  WriteOptions write_options(PathView path, bool must_be_new, const std::optional<std::string>& version,
                             uint32_t mode_mask) const {
    WriteOptions options{.mode_mask = mode_mask};
    // If the next read asks the storage anyway, caching the file would not save it a request. But the caller of a
    // conditional write may pass the new version to its next one, so that version must be exact.
    options.may_estimate_time = instance_->checks_content(path) && !must_be_new && !version;
    if (!version) return options;
    const Result<Mount> mount = instance_->table().mount_of(path);
    if (mount && mount->file_system->traits().guarantees.checks_file_conditions()) {
      options.condition = VersionCondition::equals(*version);
    }
    return options;
  }

  // Whether the reads at or below `path` ask the storage.
  bool checks_content_at(PathView path) const {
    const auto checks = [&](const Mount& mount) { return instance_->checks_content(mount.path); };
    return instance_->checks_content(path) || std::ranges::any_of(instance_->table().mounts_below(path), checks);
  }

  Context context(bool is_uncached = false) const {
    Context ctx;
    if (timeout_ms_ > 0) ctx.deadline = Deadline::in_ms(timeout_ms_);
    ctx.bypass.cache = bypass_cache_ || is_uncached;
    return ctx;
  }

  // Runs `call` without the GIL. Returns its value, or raises its error for the path `name`.
  template <typename Call>
  static typename std::invoke_result_t<Call>::value_type blocking(const py::str& name, const Call& call) {
    return value_or_os_error<typename std::invoke_result_t<Call>::value_type>(without_gil(call), name);
  }

  template <typename Create>
  typename std::invoke_result_t<Create, const Context&, PathView>::value_type creating(const py::str& name,
                                                                                       const Create& create) {
    const Path path = tree_path_of(name);
    const Context ctx = context();
    return blocking(name, [&] { return with_parents(fs(), ctx, path, [&] { return create(ctx, path); }); });
  }

  // Raises the first error of a batch.
  template <typename Results>
  static void raise_first(const Results& results, const std::vector<py::str>& names) {
    for (size_t i = 0; i < names.size(); ++i) {
      if (!results[i]) throw_object(os_error_object(results[i].error(), names[i]));
    }
  }

  const int64_t timeout_ms_;  // of each call; 0 = none
  const bool bypass_cache_;
  std::unique_ptr<Instance> instance_;
};

std::unique_ptr<BoundTree> make_bound_tree(const py::str& root, const py::str& config, const std::string& cache,
                                           const py::str& cache_dir, const std::string& cache_size,
                                           std::optional<bool> exclusive, std::optional<int64_t> content_revalidate_ms,
                                           const std::string& durability, double timeout_s, bool bypass_cache,
                                           std::optional<bool> shared, const py::str& endpoint_url, const py::str& key,
                                           const py::str& secret, const py::str& token, const py::str& profile,
                                           bool anon) {
  constexpr double kMaxTimeoutS = 86'400;
  if (std::isnan(timeout_s) || timeout_s < 0 || timeout_s > kMaxTimeoutS) {
    throw py::value_error("timeout must be between 0 (no limit) and 86400 seconds");
  }
  if (!durability.empty() && !parse_durability(durability)) {
    throw py::value_error("durability must be 'sync', 'atomic' or 'none'");
  }
  const std::optional<uint64_t> cache_bytes = parse_byte_size(cache_size);
  if (!cache_size.empty() && !cache_bytes) throw py::value_error("cache_size must be a size such as '512MiB' or '2GB'");
  const TreeChoice choice{.config_file = name_bytes(config),
                          .root = name_bytes(root),
                          .cache = {.url = cache, .size_bytes = cache_bytes, .directory = name_bytes(cache_dir)},
                          .exclusive = exclusive,
                          .content_revalidate_ms = content_revalidate_ms,
                          .durability = durability,
                          .shared = shared,
                          .s3 = {.endpoint_url = name_bytes(endpoint_url),
                                 .key = name_bytes(key),
                                 .secret = name_bytes(secret),
                                 .token = name_bytes(token),
                                 .profile = name_bytes(profile),
                                 .anon = anon}};
  return std::make_unique<BoundTree>(choice, timeout_s, bypass_cache);
}

}  // namespace

void bind_tree(py::module_& module) {
  using py::arg;
  py::class_<BoundTree>(module, "_Tree")
      .def(py::init(&make_bound_tree), arg("root"), arg("config"), arg("cache"), arg("cache_dir"), arg("cache_size"),
           arg("exclusive"), arg("content_revalidate_ms"), arg("durability"), arg("timeout"), arg("bypass_cache"),
           arg("shared"), arg("endpoint_url"), arg("key"), arg("secret"), arg("token"), arg("profile"), arg("anon"))
      .def_static("default_config", [] { return name_object(config_file_of({})); })
      .def("warnings", &BoundTree::warnings)
      .def("close", &BoundTree::close)
      .def("stats", &BoundTree::stats)
      .def("mounts", &BoundTree::mounts)
      .def("require_revalidation", &BoundTree::require_revalidation, arg("path"))
      .def("read", &BoundTree::read, arg("path"), arg("offset"), arg("size"))
      .def("read_many", &BoundTree::read_many, arg("paths"))
      .def("read_start", &BoundTree::read_start, arg("path"), arg("size"))
      .def("read_part", &BoundTree::read_part, arg("path"), arg("state"), arg("offset"), arg("size"))
      .def("version", &BoundTree::version, arg("path"))
      .def("info", &BoundTree::info, arg("path"), arg("is_checked") = false, arg("is_uncached") = false)
      .def("entries", &BoundTree::entries, arg("path"), arg("is_uncached"))
      .def("entries_below", &BoundTree::entries_below, arg("path"), arg("levels"), arg("is_uncached"))
      .def("streams_writes", &BoundTree::streams_writes, arg("path"))
      .def("write", &BoundTree::write, arg("path"), arg("data"), arg("must_be_new"), arg("version") = py::none(),
           arg("mode_mask") = 0)
      .def("write_from", &BoundTree::write_from, arg("path"), arg("fd"), arg("must_be_new"),
           arg("version") = py::none(), arg("mode_mask") = 0)
      .def("append", &BoundTree::append, arg("path"), arg("data"))
      .def("touch", &BoundTree::touch, arg("path"))
      .def("mkdir", &BoundTree::mkdir, arg("path"), arg("with_parents"), arg("mode") = kDefaultDirMode)
      .def("implies_directories", &BoundTree::implies_directories, arg("path"))
      .def("write_many", &BoundTree::write_many, arg("paths"), arg("contents"))
      .def("check_removals", &BoundTree::check_removals, arg("paths"), arg("recursive"), arg("accepted_risk"))
      .def("remove_many", &BoundTree::remove_many, arg("paths"), arg("accepted_risk"))
      .def("remove", &BoundTree::remove, arg("path"), arg("recursive"), arg("accepted_risk"))
      .def("check_replacements", &BoundTree::check_replacements, arg("paths"), arg("accepted_risk"))
      .def("check_host_replacement", &BoundTree::check_host_replacement, arg("path"), arg("host_path"),
           arg("accepted_risk"))
      .def("check_index", &BoundTree::check_index, arg("source"), arg("target"), arg("is_move"), arg("accepted_risk"))
      .def("check_transfer", &BoundTree::check_transfer, arg("path"), arg("host_path"), arg("is_import"),
           arg("accepted_risk"))
      .def("copy", &BoundTree::copy, arg("source"), arg("target"))
      .def("rename", &BoundTree::rename, arg("source"), arg("target"));
}

}  // namespace ragfs::python
