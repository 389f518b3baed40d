// Tests localfs with faults injected into its system calls.
#include <fcntl.h>
#include <sys/mount.h>
#include <sys/wait.h>
#include <unistd.h>

#include <functional>
#include <map>

#include "tests/support/hooks/pause_points.h"
#include "tests/support/local_tree.h"

namespace ragfs {
namespace {

namespace host = std::filesystem;

class LocalFaults : public LocalTestTree {};
class CaseA10 : public LocalTestTree {};
class CaseA11LocalErrors : public LocalTestTree {};
class CaseA37 : public LocalTestTree {};
class CaseA40LocalDeadline : public LocalTestTree {};
class CaseB14 : public LocalTestTree {};
class CaseD40LocalFullDisk : public LocalTestTree {};

// The system calls into which the exhaustive tests below inject faults.
constexpr const char* kCalls[] = {"openat",          "openat2",  "close",   "pread",     "write",      "pwrite",
                                  "copy_file_range", "fstat",    "fstatat", "statx",     "getdents64", "readlinkat",
                                  "ftruncate",       "futimens", "fchmod",  "fdatasync", "fsync",      "try_lock",
                                  "mkdirat",         "unlinkat", "linkat",  "renameat2", "flistxattr"};

struct TestedCall {
  const char* name;
  std::function<Error(FileSystem&, const Context&)> run;  // ErrorCode::cancelled stands for success
};

template <typename T>
Error error_of(Result<T> result) {
  return result ? Error{.code = ErrorCode::cancelled, .message = "", .sys_errno = 0} : std::move(result.error());
}

PathView as_path(std::string_view text) { return PathView::from_normal(text); }

// After each operation, /d/f must hold its old contents or the complete result of the write.
std::vector<TestedCall> operations() {
  return {
      {"create", [](auto& fs, auto& ctx) { return error_of(fs.create(ctx, as_path("/d/new"))); }},
      {"mkdir", [](auto& fs, auto& ctx) { return error_of(fs.mkdir(ctx, as_path("/d/newdir"), 0755)); }},
      {"ensure", [](auto& fs, auto& ctx) { return error_of(fs.ensure_parent_dirs(ctx, as_path("/d/x/y/z"), 0755)); }},
      {"read", [](auto& fs, auto& ctx) { return error_of(fs.read(ctx, as_path("/d/f"), 1, 4)); }},
      {"read_file", [](auto& fs, auto& ctx) { return error_of(fs.read_file(ctx, as_path("/d/f"))); }},
      {"read_range", [](auto& fs, auto& ctx) { return error_of(fs.read_range(ctx, as_path("/d/f"), {1, 4})); }},
      {"write",
       [](auto& fs, auto& ctx) {
         return error_of(fs.write(ctx, as_path("/d/f"), "new content", 0, WriteFlag::create));
       }},
      {"write_new",
       [](auto& fs, auto& ctx) {
         return error_of(fs.write(ctx, as_path("/d/n"), "new content", 0, WriteFlag::create_new));
       }},
      {"append",
       [](auto& fs, auto& ctx) { return error_of(fs.write(ctx, as_path("/d/f"), "+more", 0, WriteFlag::append)); }},
      {"compare_and_write",
       [](auto& fs, auto& ctx) {
         return error_of(fs.compare_and_write(ctx, as_path("/d/f"), "old content", "new content"));
       }},
      {"compare_and_remove",
       [](auto& fs, auto& ctx) { return error_of(fs.compare_and_remove(ctx, as_path("/d/g"), "other")); }},
      {"touch", [](auto& fs, auto& ctx) { return error_of(fs.touch(ctx, as_path("/d/f"))); }},
      {"truncate", [](auto& fs, auto& ctx) { return error_of(fs.truncate(ctx, as_path("/d/g"), 2)); }},
      {"chmod", [](auto& fs, auto& ctx) { return error_of(fs.chmod(ctx, as_path("/d/f"), 0600)); }},
      {"read_dir", [](auto& fs, auto& ctx) { return error_of(fs.read_dir(ctx, as_path("/d"))); }},
      {"stat", [](auto& fs, auto& ctx) { return error_of(fs.stat(ctx, as_path("/d/f"))); }},
      {"stat_top", [](auto& fs, auto& ctx) { return error_of(fs.stat(ctx, as_path("/d"))); }},
      {"exists", [](auto& fs, auto& ctx) { return error_of(fs.exists(ctx, as_path("/d/f"))); }},
      {"version", [](auto& fs, auto& ctx) { return error_of(fs.version(ctx, as_path("/d/f"))); }},
      {"rename", [](auto& fs, auto& ctx) { return error_of(fs.rename(ctx, as_path("/d/g"), as_path("/e/g"))); }},
      {"replace", [](auto& fs, auto& ctx) { return error_of(fs.replace(ctx, as_path("/d/g"), as_path("/e/g"))); }},
      {"copy", [](auto& fs, auto& ctx) { return error_of(fs.copy(ctx, as_path("/d/f"), as_path("/new/dir/copy"))); }},
      {"remove", [](auto& fs, auto& ctx) { return error_of(fs.remove(ctx, as_path("/d/g"))); }},
      {"remove_all", [](auto& fs, auto& ctx) { return error_of(fs.remove_all(ctx, as_path("/t"))); }},
      {"remove_root", [](auto& fs, auto& ctx) { return error_of(fs.remove_all(ctx, as_path("/"))); }},
      {"through_link",
       [](auto& fs, auto& ctx) {
         return error_of(fs.write(ctx, as_path("/link"), "new content", 0, WriteFlag::create));
       }},
  };
}

void make_tree(const host::path& root) {
  for (const auto& entry : host::directory_iterator(root)) host::remove_all(entry.path());
  host::create_directories(root / "d");
  host::create_directories(root / "e");
  host::create_directories(root / "t/sub/deep");
  for (const auto& [path, content] : std::initializer_list<std::pair<const char*, const char*>>{
           {"d/f", "old content"}, {"d/g", "other"}, {"t/a", "a"}, {"t/sub/b", "b"}, {"t/sub/deep/c", "c"}}) {
    std::ofstream(root / path) << content;
  }
  host::create_symlink("d/f", root / "link");
}

// Omits temporary files, and the parents that a copy or ensure_parent_dirs() creates.
std::map<std::string, std::string> contents_of(const host::path& root) {
  std::map<std::string, std::string> contents;
  for (const auto& entry : host::recursive_directory_iterator(root)) {
    const std::string name = entry.path().lexically_relative(root);
    if (TempNames::is_temp(entry.path().filename().native())) continue;
    if (entry.is_directory() && (name.starts_with("new") || name.starts_with("d/x"))) continue;
    std::string& content = contents[name];
    if (entry.is_regular_file()) std::getline(std::ifstream(entry.path()), content);
  }
  return contents;
}

// Unlike EIO, the injected errno does not by itself make the effect unknown.
TEST_F(LocalFaults, EveryErrorSaysWhatItHasChanged) {
  make_tree(root);
  const auto before = contents_of(root);
  std::map<Effect, int> seen;
  for (const TestedCall& operation : operations()) {
    for (const char* call : kCalls) {
      bool reached = true;
      for (int nth = 0; reached; ++nth) {
        SCOPED_TRACE(std::string(operation.name) + ": " + call + " #" + std::to_string(nth));
        make_tree(root);
        files.reset_calls();
        files.add(Fault(call, ENOSPC).after(nth));
        const Error error = operation.run(*fs, ctx);
        reached = files.calls(call) > nth;
        files.clear();
        if (error.code == ErrorCode::cancelled) continue;
        ++seen[error.effect];
        if (error.effect == Effect::unknown) continue;
        EXPECT_EQ(contents_of(root) == before, error.effect == Effect::none) << error.text();
      }
    }
  }
  EXPECT_GT(seen[Effect::none], 50);
  EXPECT_GT(seen[Effect::partial], 10);
  EXPECT_GT(seen[Effect::unknown], 5);
}

TEST_F(LocalFaults, FallsBackWhenNoatimeIsDenied) {
  host_write(root / "f", "theirs");
  files.add(FaultyFiles::Fault("openat2", EPERM));
  EXPECT_EQ(get("/f"), "theirs");
  files.reset_calls();
  EXPECT_EQ(get("/f"), "theirs");
  EXPECT_EQ(files.calls("openat2"), 1) << "O_NOATIME is not tried again";
}

// Fails each system call of each operation in turn. The operation must report the errno (never not_found), and must not
// leave a partial file or leak a descriptor.
TEST_F(LocalFaults, EveryFailedCallIsReportedAndLeavesOldOrNewContent) {
  const size_t fds_before = files.open_fds();
  int injected = 0;
  for (const TestedCall& operation : operations()) {
    for (const char* call : kCalls) {
      for (int nth = 0;; ++nth) {
        SCOPED_TRACE(std::string(operation.name) + ": " + call + " #" + std::to_string(nth));
        make_tree(root);
        files.clear();
        files.reset_calls();
        files.add(Fault(call, EIO).after(nth));
        const Error error = operation.run(*fs, ctx);
        const bool reached = files.calls(call) > nth;
        files.clear();
        if (!reached) break;
        ++injected;
        ASSERT_LT(nth, 100);
        // An operation may succeed although close or a cleanup unlinkat failed.
        const bool optional = std::string_view(call) == "close" || std::string_view(call) == "unlinkat";
        if (error.code == ErrorCode::cancelled) {
          EXPECT_TRUE(optional) << "an I/O error was reported as success";
        } else {
          EXPECT_EQ(kind_name(error.code), "io");
          EXPECT_EQ(error.sys_errno, EIO);
        }
        EXPECT_EQ(files.open_fds(), fds_before) << "a descriptor leaked";
        const std::string_view operation_name(operation.name);
        if (operation_name == "remove_root") continue;
        const std::string content = host_read(root / "d/f");
        EXPECT_TRUE(content == "old content" || content == "new content" || content == "old content+more") << content;
        if (std::string_view(call) == "unlinkat") continue;  // temporary files are removed with unlinkat
        for (const char* dir : {"d", "e"}) {
          for (const std::string& name : host_names(root / dir)) EXPECT_FALSE(TempNames::is_temp(name)) << name;
        }
      }
    }
  }
  EXPECT_GT(injected, 150) << "too few faults were injected";
}

TEST_F(LocalFaults, RetriesInterruptedCalls) {
  int interrupted = 0;
  for (const TestedCall& operation : operations()) {
    for (const char* call : kCalls) {
      if (std::string_view(call) == "close") continue;  // close must not be retried after EINTR
      SCOPED_TRACE(std::string(operation.name) + ": " + call);
      make_tree(root);
      files.clear();
      files.add(Fault(call, EINTR).times(3));
      const Error error = operation.run(*fs, ctx);
      EXPECT_EQ(error.code, ErrorCode::cancelled) << error.text();
      interrupted += files.fired();
    }
  }
  EXPECT_GT(interrupted, 100) << "too few faults were injected";
}

TEST_F(LocalFaults, FailedLookupIsNotReportedAsMissingOrEmpty) {
  make_tree(root);
  for (const int error : {EIO, EACCES, ENOMEM, EMFILE, ESTALE}) {
    SCOPED_TRACE(error);
    const std::string expected = error == EACCES ? "permission_denied" : "io";
    files.add(Fault("openat2", error).times(-1));
    files.add(Fault("fstatat", error).times(-1));
    EXPECT_EQ(kind(fs->exists(ctx, P("/d/f"))), expected);
    EXPECT_EQ(kind(fs->exists(ctx, P("/d"))), expected);
    EXPECT_EQ(kind(fs->stat(ctx, P("/d/f"))), expected);
    EXPECT_EQ(get("/d/f"), "<" + expected + ">");
    EXPECT_EQ(kind(fs->read_dir(ctx, P("/d"))), expected);
    EXPECT_EQ(kind(fs->remove_all(ctx, P("/d/sub"))), expected);
    EXPECT_EQ(kind(fs->compare_and_write(ctx, P("/d/f"), "x", "y")), expected);
    files.clear();
  }
  files.add(Fault("getdents64", EIO).after(1));
  EXPECT_EQ(kind(fs->read_dir(ctx, P("/d"))), "io") << "a partial listing must be an error";
  files.clear();
  files.add(Fault("fstatat", EIO).on("g"));
  EXPECT_EQ(kind(fs->read_dir(ctx, P("/d"))), "io") << "a failed stat must not omit the entry";
}

TEST_F(LocalFaults, ListingOmitsConcurrentlyRemovedEntry) {
  make_tree(root);
  files.add(Fault("fstatat").on("g").run([&] { host::remove(root / "d/g"); }));
  EXPECT_EQ(names("/d"), std::set<std::string>{"f"});
}

TEST_F(LocalFaults, RemovalDoesNotFollowALinkThatReplacesASubdirectory) {
  make_tree(root);
  files.add(Fault("openat2").on("t/sub").run([&] {
    host::rename(root / "t/sub", root / "moved");
    host::create_symlink("../d", root / "t/sub");
  }));
  EXPECT_EQ(kind(fs->remove_all(ctx, P("/t"))), "ok");
  EXPECT_TRUE(host::exists(root / "moved/b"));
  EXPECT_FALSE(host::exists(root / "t"));
  EXPECT_EQ(get("/d/f"), "old content");
}

TEST_F(LocalFaults, RemovedRootIsAnIoError) {
  host::remove_all(root);
  EXPECT_EQ(kind(fs->read_dir(ctx, P("/d"))), "io");
  EXPECT_EQ(get("/d/f"), "<io>");
  EXPECT_EQ(kind(fs->exists(ctx, P("/f"))), "io");
  EXPECT_NE(put("/f", "x"), "ok");
}

TEST_F(LocalFaults, FullDiskKeepsOldContent) {
  make_tree(root);
  files.add(Fault("write").at_most(4));
  files.add(Fault("write", ENOSPC));
  EXPECT_EQ(put("/d/f", "a longer new content"), "full");
  EXPECT_EQ(get("/d/f"), "old content");
  files.add(Fault("openat", ENOSPC));
  EXPECT_EQ(put("/d/f", "x"), "full");
  EXPECT_EQ(get("/d/f"), "old content");
  files.add(Fault("copy_file_range", ENOSPC));
  EXPECT_EQ(kind(fs->copy(ctx, P("/d/g"), P("/d/f"))), "full");
  EXPECT_EQ(get("/d/f"), "old content");
  files.add(Fault("write", EDQUOT));
  EXPECT_EQ(put("/d/new", "x"), "full");
  EXPECT_EQ(host_names(root / "d"), (std::set<std::string>{"f", "g"}));
}

TEST_F(CaseD40LocalFullDisk, RealFullDiskKeepsOldContent_INTEGRATION) {
  const host::path small = base / "small";
  host::create_directory(small);
  if (::mount("tmpfs", small.c_str(), "tmpfs", 0, "size=256k") != 0) GTEST_SKIP() << "mounting a tmpfs needs root";
  root = small;
  open();
  ASSERT_EQ(put("/f", std::string(100'000, 'o')), "ok");
  EXPECT_EQ(put("/f", std::string(200'000, 'n')), "full");
  EXPECT_EQ(get("/f"), std::string(100'000, 'o'));
  EXPECT_EQ(put("/f", std::string(200'000, 'n'), WriteFlag::append), "full");
  EXPECT_EQ(get("/f"), std::string(100'000, 'o')) << "a partial append is rolled back";
  ASSERT_EQ(put("/g", std::string(100'000, 'g')), "ok");
  EXPECT_EQ(kind(fs->copy(ctx, P("/f"), P("/h"))), "full");
  EXPECT_EQ(names("/"), (std::set<std::string>{"f", "g"}));
  EXPECT_EQ(host_names(small), (std::set<std::string>{"f", "g"})) << "no temporary file remains";
  ASSERT_EQ(kind(fs->remove(ctx, P("/g"))), "ok");
  EXPECT_EQ(put("/f", std::string(120'000, 'n')), "ok") << "freed space is reusable";
  fs.reset();
  EXPECT_EQ(::umount(small.c_str()), 0);
}

// The reported bug: an append failed to read the old contents and then wrote only the new part.
TEST_F(CaseA10, FailedAppendKeepsOldContent) {
  make_tree(root);
  for (const char* call : {"pread", "fstat", "openat2", "pwrite", "write"}) {
    for (const int error : {EIO, ETIMEDOUT, EAGAIN, ENOENT}) {
      SCOPED_TRACE(call);
      files.clear();
      files.reset_calls();
      files.add(Fault(call, error).times(-1));
      const std::string result = put("/d/f", "+part", WriteFlag::append);
      const bool reached = files.calls(call) > 0;
      files.clear();
      if (!reached) {
        EXPECT_EQ(result, "ok") << "an append needs no " << call;
        host_write(root / "d/f", "old content");
        continue;
      }
      EXPECT_NE(result, "ok");
      EXPECT_EQ(host_read(root / "d/f"), "old content");
    }
  }
  files.add(Fault("write").at_most(2));
  files.add(Fault("write", ENOSPC));
  EXPECT_EQ(put("/d/f", "+part", WriteFlag::append), "full");
  EXPECT_EQ(host_read(root / "d/f"), "old content");
}

TEST_F(CaseA11LocalErrors, MkdirPropagatesErrors) {
  const std::initializer_list<std::pair<int, std::string>> errors = {{EACCES, "permission_denied"},
                                                                     {EPERM, "permission_denied"},
                                                                     {ENOSPC, "full"},
                                                                     {EDQUOT, "full"},
                                                                     {EROFS, "read_only"},
                                                                     {EIO, "io"},
                                                                     {EEXIST, "already_exists"},
                                                                     {EMLINK, "io"},
                                                                     {ENAMETOOLONG, "invalid_path"}};
  for (const auto& [error, expected] : errors) {
    files.add(Fault("mkdirat", error));
    EXPECT_EQ(kind(fs->mkdir(ctx, P("/new"), 0755)), expected);
    if (error == EEXIST) continue;  // ensure_parent_dirs() retries after EEXIST
    files.add(Fault("mkdirat", error));
    EXPECT_EQ(kind(fs->ensure_parent_dirs(ctx, P("/new/f"), 0755)), expected);
    files.add(Fault("openat", error));
    EXPECT_EQ(kind(fs->create(ctx, P("/f"))), expected);
  }
  EXPECT_TRUE(host_names(root).empty());
}

TEST_F(CaseA37, RetriesReadOfChangingFile) {
  const auto change = [&](std::string_view content) { return [this, content] { host_write(root / "f", content); }; };
  for (const std::string_view changed : {"short", "a much longer content than before", "", "same size!!"}) {
    SCOPED_TRACE(changed);
    host_write(root / "f", "old content");
    files.add(Fault("pread").run(change(changed)));
    EXPECT_EQ(get("/f"), changed);
    host_write(root / "f", "old content");
    files.clear();
    files.add(Fault("fstat").after(1).run(change(changed)));  // between the read and the stat after it
    EXPECT_EQ(get("/f"), changed);
    files.clear();
  }
}

TEST_F(CaseA37, ReadFailsIfFileKeepsChanging) {
  host_write(root / "f", "0");
  int size = 0;
  files.add(
      Fault("pread").times(-1).run([&] { host_write(root / "f", std::string(static_cast<size_t>(++size), 'x')); }));
  EXPECT_EQ(get("/f"), "<io>");
  EXPECT_EQ(files.calls("pread"), 1 + LocalConfig().snapshot_attempts) << "retries are bounded";
}

TEST_F(CaseA37, RangeAndMetadataDescribeTheSameState) {
  host_write(root / "f", "old content");
  files.add(Fault("pread").run([&] { host_write(root / "f", "the longer content"); }));
  const FileContent part = fs->read_range(ctx, P("/f"), {.offset = 4}).value();
  EXPECT_EQ(part.data.view(), "longer content");
  EXPECT_EQ(part.meta.size, 18U);
  EXPECT_EQ(part.meta.version, fs->version(ctx, P("/f")).value());
}

TEST_F(CaseA37, GrowingFileIsReadableButNotAtItsOldVersion) {
  std::string content = "log";
  host_write(root / "f", content);
  const std::string version = fs->version(ctx, P("/f")).value();
  files.add(Fault("pread").times(-1).run([&] { host_write(root / "f", content += 'x'); }));
  EXPECT_EQ(kind(fs->read_range(ctx, P("/f"), {.offset = 1, .expected_version = version})), "stale_handle");
  EXPECT_EQ(fs->read(ctx, P("/f"), 1, 2).value().view(), "og");
}

TEST_F(CaseA37, CopyOfChangingFileIsConsistentOrFails) {
  const auto change = [&](std::string_view content) { return [this, content] { host_write(root / "f", content); }; };
  for (const std::string_view changed : {"short", "a much longer content than before", "same size!!"}) {
    for (const char* call : {"copy_file_range", "futimens"}) {
      SCOPED_TRACE(call);
      host_write(root / "f", "old content");
      files.add(Fault(call).run(change(changed)));
      auto copied = fs->copy(ctx, P("/f"), P("/copy"));
      ASSERT_TRUE(copied.has_value()) << copied.error().text();
      const std::string copy = host_read(root / "copy");
      EXPECT_TRUE(copy == "old content" || copy == changed) << copy;
      EXPECT_EQ(copied->meta.size, copy.size());
      files.clear();
    }
  }
  host_write(root / "f", "old content");
  host_write(root / "copy", "kept");
  int size = 0;
  files.add(Fault("copy_file_range").times(-1).run([&] {
    host_write(root / "f", std::string(static_cast<size_t>(++size) + 20, 'x'));
  }));
  EXPECT_EQ(kind(fs->copy(ctx, P("/f"), P("/copy"))), "io");
  EXPECT_EQ(host_read(root / "copy"), "kept");
  EXPECT_EQ(host_names(root), (std::set<std::string>{"copy", "f"}));
}

TEST_F(CaseA37, ReadAndCopyOfReplacedFileReturnOldContent) {
  host_write(root / "f", "old content");
  const auto replace = [&] {
    host_write(root / "staged", "new");
    host::rename(root / "staged", root / "f");
  };
  files.add(Fault("pread").run(replace));
  EXPECT_EQ(get("/f"), "old content") << "the descriptor holds the old file, which is a snapshot";
  host_write(root / "f", "old content");
  files.add(Fault("copy_file_range").run(replace));
  ASSERT_EQ(kind(fs->copy(ctx, P("/f"), P("/copy"))), "ok");
  EXPECT_EQ(host_read(root / "copy"), "old content");
  EXPECT_EQ(files.fired(), 2);
}

TEST_F(LocalFaults, CopyWorksWithoutCopyFileRange) {
  const std::string content(700'000, 'c');
  host_write(root / "f", content);
  for (const int error : {EXDEV, EINVAL, ENOSYS, EOPNOTSUPP}) {
    files.add(Fault("copy_file_range", error).times(-1));
    ASSERT_EQ(kind(fs->copy(ctx, P("/f"), P("/copy"))), "ok");
    EXPECT_EQ(host_read(root / "copy"), content);
    EXPECT_GT(files.fired(), 0);
    files.clear();
  }
  files.add(Fault("copy_file_range").at_most(1000));
  files.add(Fault("copy_file_range", EXDEV).times(-1));  // in the middle of the copy
  ASSERT_EQ(kind(fs->copy(ctx, P("/f"), P("/copy"))), "ok");
  EXPECT_EQ(host_read(root / "copy"), content);
}

TEST_F(LocalFaults, CreateNewWorksWithoutRenameNoReplace) {
  files.add(Fault("renameat2", EINVAL).times(-1));
  EXPECT_EQ(put("/f", "one", WriteFlag::create_new), "ok");
  EXPECT_EQ(put("/f", "two", WriteFlag::create_new), "already_exists");
  EXPECT_GT(files.fired(), 0);
  EXPECT_EQ(host_read(root / "f"), "one");
  EXPECT_EQ(host_names(root), std::set<std::string>{"f"});
}

TEST_F(CaseA40LocalDeadline, ExpiredCopyCreatesNothing) {
  host_write(root / "f", "x");
  Context expired;
  expired.deadline = Deadline::at_ns(1);
  EXPECT_EQ(kind(fs->copy(expired, P("/f"), P("/new/tree/f"))), "timeout");
  EXPECT_EQ(host_names(root), std::set<std::string>{"f"});
  host::create_directories(root / "t/sub");
  host_write(root / "t/sub/f", "x");
  EXPECT_EQ(kind(fs->remove_all(expired, P("/t"))), "timeout");
  EXPECT_EQ(kind(fs->remove_all(ctx, P("/t"))), "ok");
}

// Linux transfers at most 2,147,479,552 bytes per call. Injected short transfers test the loops with small files.
TEST_F(CaseB14, CompletesShortTransfers) {
  std::string content;
  for (int i = 0; i < 100'000; ++i) content += static_cast<char>('a' + i % 26);
  files.add(Fault("write").times(-1).at_most(4'097));
  files.add(Fault("pwrite").times(-1).at_most(1'013));
  files.add(Fault("pread").times(-1).at_most(999));
  files.add(Fault("copy_file_range").times(-1).at_most(10'007));
  ASSERT_EQ(put("/f", content), "ok");
  EXPECT_EQ(get("/f"), content);
  ASSERT_EQ(put("/f", content, WriteFlag::append), "ok");
  ASSERT_EQ(kind(fs->write(ctx, P("/f"), content, 100'001, WriteFlag::none)), "ok");
  EXPECT_EQ(fs->read(ctx, P("/f"), 100'001, 0)->view(), content);
  ASSERT_EQ(kind(fs->copy(ctx, P("/f"), P("/g"))), "ok");
  EXPECT_TRUE(get("/g") == get("/f"));
  EXPECT_GT(files.fired(), 100);
}

// With RAGFS_TEST_FULL, the file exceeds the 2 GiB that one system call can transfer. Otherwise it has 64 MiB.
TEST_F(CaseB14, TransfersLargeFile) {
  // ThreadSanitizer would need more than 20 GiB of memory for the full size.
  const char* const sanitizer = std::getenv("RAGFS_TEST_SANITIZER");
  const bool is_tsan = sanitizer != nullptr && std::string_view(sanitizer) == "tsan";
  const bool full = std::getenv("RAGFS_TEST_FULL") != nullptr && !is_tsan;
  const uint64_t size = (full ? 2ULL << 30 : 64ULL << 20) + 12'345;
  std::string content(size, 'x');
  content.back() = 'E';
  ASSERT_EQ(put("/f", content), "ok");
  const auto read = fs->read_file(ctx, P("/f"));
  ASSERT_TRUE(read.has_value());
  EXPECT_TRUE(read->data.view() == content);
  ASSERT_EQ(kind(fs->copy(ctx, P("/f"), P("/g"))), "ok");
  EXPECT_EQ(fs->read(ctx, P("/g"), size - 2, 0)->view(), "xE");
}

// A process that is killed before the rename leaves the old contents and a hidden temporary file.
TEST_F(LocalFaults, KilledWriterLeavesOldContent) {
  make_tree(root);
  for (int round = 0; round < 5; ++round) {
    const pid_t child = ::fork();
    ASSERT_GE(child, 0);
    if (child == 0) {
      PausePoints::set_handler("localfs.before_rename", [] { ::kill(::getpid(), SIGKILL); });
      (void)fs->write(ctx, P("/d/f"), "never seen", 0, WriteFlag::create).has_value();
      ::_exit(0);
    }
    int status = 0;
    ASSERT_EQ(::waitpid(child, &status, 0), child);
    ASSERT_TRUE(WIFSIGNALED(status)) << "the pause point was not reached";
    EXPECT_EQ(host_names(root / "d").size(), 3U) << "the crash left a temporary file";
    EXPECT_EQ(get("/d/f"), "old content");
    EXPECT_EQ(names("/d"), (std::set<std::string>{"f", "g"}));
    EXPECT_EQ(put("/d/g", "new"), "ok");
    EXPECT_EQ(host_names(root / "d"), (std::set<std::string>{"f", "g"})) << "the write removed it";
  }
}

}  // namespace
}  // namespace ragfs
