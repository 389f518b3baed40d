#include "ragfs/runtime/databases/database_file.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <unistd.h>

#include <algorithm>
#include <array>
#include <cerrno>
#include <cstdio>
#include <filesystem>

#include "ragfs/base/backoff.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/base/time_text.h"

namespace ragfs {
namespace {

constexpr int64_t kDatabaseTurnWaitMs = 60'000;
constexpr off_t kMaxDatabaseBytes = off_t{1} << 30;  // a copy is processed in memory
// The database comes first. If install() is interrupted, the database is then missing, and a repetition moves the rest.
constexpr std::array<const char*, 4> kDatabaseSuffixes = {"", "-wal", "-shm", "-journal"};

std::unexpected<Error> fail_on_host(int number, const std::string& file) {
  return fail(ErrorCode::io, error_from_errno(number, file).text(), number);
}

// A private file next to a database. It is removed at the end of its scope, and a leftover of a crash is replaced.
class DatabaseScratch {
 public:
  explicit DatabaseScratch(std::string path) : path_(std::move(path)) { remove(); }
  ~DatabaseScratch() { remove(); }
  DatabaseScratch(const DatabaseScratch&) = delete;
  DatabaseScratch& operator=(const DatabaseScratch&) = delete;

  const std::string& path() const { return path_; }

  Result<void> create(std::string_view bytes) const {
    PosixFiles& files = PosixFiles::system();
    const OwnedFd fd(files, ::open(path_.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC, 0600));
    if (!fd) return fail_on_host(errno, path_);
    if (const int error = write_fully(files, fd.get(), bytes).error; error != 0) return fail_on_host(-error, path_);
    if (!bytes.empty() && ::fsync(fd.get()) != 0) return fail_on_host(errno, path_);
    return {};
  }

  Result<std::string> read() const {
    PosixFiles& files = PosixFiles::system();
    const OwnedFd fd(files, ::open(path_.c_str(), O_RDONLY | O_CLOEXEC));
    struct stat status = {};
    if (!fd || ::fstat(fd.get(), &status) != 0) return fail_on_host(errno, path_);
    if (status.st_size > kMaxDatabaseBytes) {
      return fail(ErrorCode::too_large, "it is larger than 1 GiB; move storage.meta_store to PostgreSQL");
    }
    std::string bytes(static_cast<size_t>(status.st_size), '\0');
    const ssize_t count = pread_fully(files, fd.get(), bytes.data(), bytes.size(), 0);
    if (count != status.st_size) return fail_on_host(count < 0 ? static_cast<int>(-count) : EIO, path_);
    return bytes;
  }

 private:
  void remove() const {
    for (const char* suffix : kDatabaseSuffixes) ::unlink((path_ + suffix).c_str());
  }

  const std::string path_;
};

Result<void> sync_database_directory(const std::string& directory) {
  const OwnedFd fd(PosixFiles::system(), ::open(directory.c_str(), O_RDONLY | O_DIRECTORY | O_CLOEXEC));
  if (!fd || (::fsync(fd.get()) != 0 && errno != EINVAL)) return fail_on_host(errno, directory);
  return {};
}

}  // namespace

bool DatabaseFile::exists() const { return ::access(path_.c_str(), F_OK) == 0 || errno != ENOENT; }

uint32_t DatabaseFile::mode() const {
  struct stat status = {};
  return ::stat(path_.c_str(), &status) == 0 ? (status.st_mode & 0666) | 0600 : 0600;
}

std::string DatabaseFile::signature() const {
  std::string signature;
  for (const char* suffix : {"", "-wal"}) {
    struct stat status = {};
    // An empty log comes and goes with the connections. The change time is left out, because SQLite sets the owner of
    // the log whenever root opens it.
    if (::stat((path_ + suffix).c_str(), &status) != 0 || status.st_size == 0) continue;
    signature += fmt::format("{} {} {} {}.{};", suffix, status.st_ino, status.st_size, status.st_mtim.tv_sec,
                             status.st_mtim.tv_nsec);
  }
  return signature;
}

Result<DatabaseTurn> DatabaseFile::wait_for_turn(const Context& ctx, std::string_view backup) const {
  // Each backup has its own lock, so that a slow one does not delay the others.
  const std::string base = fmt::format("{}.ragfs-{:016x}", path_, hash64(backup));
  const std::string file = base + ".lock";
  DatabaseTurn turn{.snapshot_file = base + ".snapshot"};
  {
    const DeferFork until_guarded;
    int fd = ::open(file.c_str(), O_RDWR | O_CREAT | O_CLOEXEC, mode());
    // A command that ran as root may have created the file. Only NFS needs write access for flock().
    if (fd < 0 && errno == EACCES && ::access(file.c_str(), R_OK) == 0) fd = ::open(file.c_str(), O_RDONLY | O_CLOEXEC);
    if (fd < 0) return fail_on_host(errno, file);
    turn.lock = OwnedFd(PosixFiles::system(), fd);
    turn.closer = close_on_fork(fd);
  }
  const Deadline limit = Deadline::in_ms(kDatabaseTurnWaitMs);
  for (Backoff backoff(/*first_ms=*/10, /*max_ms=*/200); ::flock(turn.lock.get(), LOCK_EX | LOCK_NB) != 0;) {
    if (errno != EWOULDBLOCK && errno != EINTR) return fail_on_host(errno, file);
    if (limit.expired() || ctx.should_stop()) {
      return fail(ErrorCode::would_block, fmt::format("another process holds {}; check whether it is stopped", file));
    }
    sleep_interruptibly(Deadline::in_ns(backoff.next_ns()));
  }
  return turn;
}

Result<DatabaseSnapshot> DatabaseFile::take_snapshot(const Context& ctx, const DatabaseTurn* turn) const {
  if (!exists()) return DatabaseSnapshot();
  const DatabaseScratch scratch(turn != nullptr ? turn->snapshot_file
                                                : fmt::format("{}.ragfs-{:016x}.snapshot", path_, random_u64()));
  RAGFS_RETURN_IF_ERROR(scratch.create(""));
  // A commit changes the signature before it becomes visible to readers. Taking the write lock first waits for such a
  // commit, which would otherwise be missed until the next change. VACUUM INTO omits the free pages, so the image has
  // no deleted rows.
  const Result<void> copied = run(ctx, "BEGIN IMMEDIATE; ROLLBACK; VACUUM INTO " + sql_text_literal(scratch.path()));
  Result<std::string> bytes = copied ? scratch.read() : std::unexpected(copied.error());
  Result<DatabaseImage> image = bytes ? DatabaseImage::inspect(*std::move(bytes)) : std::unexpected(bytes.error());
  if (!image && image.error().code == ErrorCode::invalid_data) return DatabaseSnapshot{.damage = image.error().message};
  RAGFS_RETURN_IF_ERROR(image);
  if (!image->has_tables) return DatabaseSnapshot();
  return DatabaseSnapshot{.image = *std::move(image)};
}

Result<void> DatabaseFile::run(const Context& ctx, const std::string& script) const {
  return runner_(ctx, path_, script);
}

bool DatabaseFile::is_open_elsewhere() const {
  const OwnedFd fd(PosixFiles::system(), ::open(path_.c_str(), O_RDONLY | O_CLOEXEC));
  struct flock range = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
  return fd && ::fcntl(fd.get(), F_OFD_GETLK, &range) == 0 && range.l_type != F_UNLCK;
}

Result<std::string> DatabaseFile::install(const Context& ctx, const DatabaseImage& image,
                                          const DatabaseMark& mark) const {
  const std::string directory = std::filesystem::path(path_).parent_path();
  std::error_code error;
  std::filesystem::create_directories(directory, error);
  if (error) return fail_on_host(error.value(), directory);
  const DatabaseScratch scratch(path_ + ".ragfs-restoring");
  RAGFS_RETURN_IF_ERROR(scratch.create(image.bytes));
  RAGFS_RETURN_IF_ERROR(runner_(ctx, scratch.path(), sql_to_set_mark(mark)));

  // The log of a lost database is moved too, because SQLite would apply it to the restored file.
  std::string old = fmt::format("{}.replaced-{}", path_, format_rfc3339(Clock::system().wall_ns()));
  old.erase(std::remove(old.begin() + static_cast<ptrdiff_t>(path_.size()), old.end(), ':'), old.end());
  bool has_old_files = false;
  for (const char* suffix : kDatabaseSuffixes) {
    const std::string file = path_ + suffix;
    const bool is_moved = std::rename(file.c_str(), (old + suffix).c_str()) == 0;
    if (!is_moved && errno != ENOENT) return fail_on_host(errno, file);
    has_old_files = has_old_files || is_moved;
  }
  if (has_old_files) RAGFS_RETURN_IF_ERROR(sync_database_directory(directory));
  if (std::rename(scratch.path().c_str(), path_.c_str()) != 0) return fail_on_host(errno, path_);
  RAGFS_RETURN_IF_ERROR(sync_database_directory(directory));
  return has_old_files ? old : "";
}

}  // namespace ragfs
