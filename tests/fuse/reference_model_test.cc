// Runs random operations under storage faults, and compares them with a local directory. The test takes the place of
// the kernel. reference_test.py does the same through a real mount.
#include <fcntl.h>
#include <fmt/format.h>
#include <gtest/gtest.h>
#include <unistd.h>

#include <array>
#include <filesystem>
#include <map>
#include <random>

#include "ragfs/config/loader.h"
#include "ragfs/fs/file_system_wrapper.h"
#include "ragfs/fuse/errors.h"
#include "ragfs/fuse/handlers.h"
#include "ragfs/runtime/instance.h"
#include "tests/support/run_length.h"
#include "tests/support/seed.h"

namespace ragfs::fuse {
namespace {

constexpr pid_t kThread = 1;

// Begins with the next mutation, or at once.
struct Outage {
  enum class Start : uint8_t { now, before_mutation, after_mutation };
  Start start = Start::now;
  int calls = 0;
  ErrorCode code = ErrorCode::network;
};

class FailingStorage final : public ForwardingFileSystem<FailingStorage> {
 public:
  explicit FailingStorage(std::shared_ptr<FileSystem> inner) : ForwardingFileSystem(std::move(inner)) {}

  auto forward(Operation operation, const Context&, const auto& call) -> decltype(call(*inner_)) {
    const bool mutates = operation >= Operation::create;
    if (outage.calls == 0 || (outage.start != Outage::Start::now && !mutates)) return call(*inner_);
    if (outage.start == Outage::Start::after_mutation) {
      (void)call(*inner_);
      ++lost_replies;
    }
    outage.start = Outage::Start::now;
    --outage.calls;
    ++failures;
    return std::unexpected(Error{.code = outage.code, .message = "injected", .flags = {.may_apply_late = mutates}});
  }
  auto forward_batch(Operation, const Context&, size_t, const auto& call) { return call(*inner_); }
  auto try_forward(Operation, const auto& call) {
    return outage.calls == 0 ? call(*inner_) : decltype(call(*inner_))();
  }

  Outage outage;
  int failures = 0;
  int lost_replies = 0;
};

std::string contents_of(int fd) {
  std::string data(static_cast<size_t>(::lseek(fd, 0, SEEK_END)), '\0');
  EXPECT_EQ(::pread(fd, data.data(), data.size(), 0), std::ssize(data));
  return data;
}

// A mount without a kernel. The parameter names the storage.
class MountTest : public ::testing::TestWithParam<std::string> {
 protected:
  void SetUp() override {
    ASSERT_NE(::mkdtemp(home_.data()), nullptr);
    for (const char* name : {"/tree", "/model"}) std::filesystem::create_directory(home_ + name);
    std::string backend = fmt::format("type: localfs, durability: none, local_dir: {}/tree", home_);
    if (GetParam() == "sqlite") backend = fmt::format("type: sqlfs, durability: none, sql: {{db_path: {}/db}}", home_);
    if (GetParam() == "memory") backend = "type: memfs";
    ::setenv("TEST_ROOT_KEY", std::string(64, 'a').c_str(), 1);
    const char* const encryption = GetParam() == "encrypted" ? ", encryption: {root_key_env: TEST_ROOT_KEY}" : "";
    auto config =
        parse_config(fmt::format("storage: {{agfs: {{mounts: [{{path: /, {}}}]{}}}}}", backend, encryption), "t.yaml");
    ASSERT_TRUE(config) << config.error().message;
    config->log.file = home_ + "/log";
    auto opened = Instance::open(*config);
    ASSERT_TRUE(opened) << opened.error().message;
    instance_ = *std::move(opened);
    storage_ = std::make_shared<FailingStorage>(instance_->table().unmount(PathView()).value());
    ASSERT_TRUE(instance_->table().mount(PathView(), storage_));
    MountOptions options;
    options.staging_directory = home_ + "/staging";
    parts_ = std::make_unique<MountParts>(*instance_, options);
    ASSERT_TRUE(parts_->staging.prepare());
  }

  Operations& operations() { return parts_->operations; }
  uint64_t unknown_appends(NodeId id) { return parts_->nodes.get(id)->file->status().unknown_appends; }
  static Name name_of(const std::string& name) { return {NodeTable::kRootId, name}; }
  static Path path_of(const std::string& name) { return Path::parse("/" + name).value(); }
  std::optional<std::string> stored(const std::string& name) {
    const Result<Bytes> data = storage_->inner().read({.bypass = {.cache = true}}, path_of(name), 0, 0);
    return data ? std::optional(data->str()) : std::nullopt;
  }

  std::string home_ = std::filesystem::temp_directory_path() / "mount-XXXXXX";
  std::unique_ptr<Instance> instance_;
  std::shared_ptr<FailingStorage> storage_;
  std::unique_ptr<MountParts> parts_;
};

class ReferenceModel : public MountTest {
 protected:
  struct OpenFile {
    NodeId id;
    Descriptor descriptor;
    bool appends;
    OwnedFd model;
    bool has_failed_flush = false;
    Caller caller() const { return {kThread, descriptor.writer}; }
  };

  uint64_t below(uint64_t limit) { return random_() % limit; }
  uint64_t random_size() { return below(12) == 0 ? kMaxPinnedBytes - 100 + below(5000) : below(5000); }
  std::string random_name() { return kNames[below(kNames.size())]; }
  std::string model_path(const std::string& name) const { return home_ + "/model/" + name; }
  OwnedFd open_model(const std::string& name, int flags = 0) const {
    return {PosixFiles::system(), ::open(model_path(name).c_str(), O_RDWR | (flags & ~O_ACCMODE), 0600)};
  }

  // Only a fault excuses an error.
  template <typename T>
  bool succeeded(const Result<T>& result, std::string_view action) {
    history_ += fmt::format(" {}: {};", action, result ? "ok" : result.error().text());
    if (!result) {
      EXPECT_GT(storage_->failures, earlier_failures_);
      EXPECT_EQ(errno_of(result.error()), EIO);
    }
    return result.has_value();
  }

  // Returns false if the storage has failed.
  bool look_up(const std::string& name) {
    const Result<NodeInfo> found = parts_->resolver.look_up(name_of(name), kThread);
    if (!nodes_.contains(name)) {
      EXPECT_FALSE(found) << name;
      return !found && errno_of(found.error()) == ENOENT;
    }
    EXPECT_TRUE(found && found->node.id == nodes_[name]) << name << " has lost its node";
    if (!found || !succeeded(parts_->resolver.take_lookup_error(found->node.id, kThread), "lookup")) return false;
    EXPECT_EQ(found->info.size, std::filesystem::file_size(model_path(name))) << name;
    return true;
  }

  void open(const std::string& name) {
    constexpr std::array kFlags = {O_RDONLY, O_RDWR, O_RDWR | O_APPEND, O_WRONLY | O_APPEND, O_RDWR | O_TRUNC};
    const int flags = kFlags[below(kFlags.size())];
    if (!nodes_.contains(name)) return create(name, flags | O_CREAT | (below(4) == 0 ? O_EXCL : 0));
    const Result<Descriptor> descriptor = operations().open(nodes_[name], flags, kThread);
    if (!succeeded(descriptor, fmt::format("open {:o}", flags))) return;
    files_.push_back({nodes_[name], *descriptor, (flags & O_APPEND) != 0, open_model(name, flags)});
  }

  void create(const std::string& name, int flags) {
    const Result<CreatedFile> created = operations().create(name_of(name), flags, below(4) == 0 ? 0600 : 0664, kThread);
    if (!succeeded(created, fmt::format("create {:o}", flags))) {
      (void)storage_->inner().remove({}, path_of(name));  // it may have been created
      return;
    }
    nodes_[name] = created->node.id;
    created_.push_back(created->node.id);
    files_.push_back({nodes_[name], created->descriptor, (flags & O_APPEND) != 0, open_model(name, flags)});
  }

  void write(const OpenFile& file) {
    const std::string data = fmt::format("<{}>", random_()) + std::string(random_size(), '.');
    const uint64_t offset = random_size();
    const WriteKind kind = file.appends ? WriteKind::append : WriteKind::in_place;
    if (!succeeded(operations().write(file.id, offset, data, kind, file.caller()), file.appends ? "append" : "write")) {
      return;
    }
    EXPECT_EQ(::pwrite(file.model.get(), data.data(), data.size(), static_cast<off_t>(offset)), std::ssize(data));
  }

  void resize(const OpenFile& file) {
    const uint64_t size = random_size();
    if (!succeeded(operations().resize(file.id, size, file.caller()), "resize")) return;
    EXPECT_EQ(::ftruncate(file.model.get(), static_cast<off_t>(size)), 0);
  }

  void read(const OpenFile& file) {
    const Result<Bytes> data = operations().read(file.id, 0, UINT32_MAX);
    EXPECT_TRUE(!succeeded(data, "read") || data->view() == contents_of(file.model.get()));
  }

  void flush(OpenFile& file, FlushCause cause) {
    const auto call = cause == FlushCause::close ? &Operations::close : &Operations::sync;
    // A close makes only one attempt if an fsync of the same open file has failed and the upload is still failing.
    const bool has_reported_outage = file.has_failed_flush && parts_->nodes.get(file.id)->file->status().is_failing;
    const bool must_retry = cause == FlushCause::close && !has_reported_outage;
    Result<void> flushed = (operations().*call)(file.id, file.caller());
    // Without another writer, the data is stored once even if the mount cannot know that.
    if (failed_with(flushed, ErrorCode::io) && unknown_appends(file.id) > 0) {
      flushed = (operations().*call)(file.id, file.caller());
    }
    EXPECT_FALSE(must_retry && failed_with(flushed, ErrorCode::network)) << "no retry";
    if (!flushed) file.has_failed_flush = true;
    if (!succeeded(flushed, "flush")) return;
    for (const auto& [name, id] : nodes_) {
      if (id == file.id) expect_stored(name);
    }
  }

  void close_last() {
    if (files_.back().descriptor.access != Access::read) flush(files_.back(), FlushCause::close);
    operations().release(files_.back().id, files_.back().descriptor);
    history_ += " release;";
    files_.pop_back();
  }

  void rename(const std::string& from, const std::string& to) {
    if (from == to || !look_up(to)) return;
    if (!succeeded(parts_->writer.rename(name_of(from), name_of(to)), "rename to " + to)) return;
    std::filesystem::rename(model_path(from), model_path(to));
    nodes_[to] = nodes_.extract(from).mapped();
    expect_stored(to);
  }

  void unlink(const std::string& name) {
    if (!succeeded(parts_->writer.remove(name_of(name), /*is_directory=*/false), "unlink")) return;
    std::filesystem::remove(model_path(name));
    nodes_.erase(name);
  }

  void expect_stored(const std::string& name) {
    const OwnedFd model = open_model(name);
    EXPECT_TRUE(stored(name) == (model ? std::optional(contents_of(model.get())) : std::nullopt)) << name;
  }

  void use_name(const std::string& name) {
    history_ += " " + name;
    if (!look_up(name)) return;
    if (!nodes_.contains(name)) return open(name);
    const uint64_t choice = below(9);
    // Otherwise nobody could tell whether the name has changed.
    if (choice < 2 && storage_->outage.start == Outage::Start::after_mutation) {
      storage_->outage = {Outage::Start::after_mutation, 2};
    }
    switch (choice) {
      case 0: return rename(name, random_name());
      case 1: return unlink(name);
      case 2: return void(succeeded(operations().set_mode(nodes_[name], below(2) == 0 ? 0600 : 0755), "chmod"));
      case 3: return void(succeeded(operations().set_mtime(nodes_[name], std::nullopt), "touch"));
      case 4: return void(succeeded(operations().set_mtime(nodes_[name], below(1'000'000)), "utime"));
      default: return open(name);
    }
  }

  void use_descriptor() {
    std::swap(files_[below(files_.size())], files_.back());
    OpenFile& file = files_.back();
    history_ += fmt::format(" node {}", file.id);
    switch (below(file.descriptor.access == Access::read ? 4 : 11)) {
      case 0:
      case 1: return close_last();
      case 2: return read(file);
      case 3:
      case 4: return flush(file, FlushCause::sync);
      case 5: return resize(file);
      default: return write(file);
    }
  }

  void step() {
    earlier_failures_ = storage_->failures;
    Outage outage;
    if (below(3) == 0) outage = {static_cast<Outage::Start>(below(3)), static_cast<int>(1 + below(2))};
    // An error that is not retried stands for an outage that outlasts the deadline.
    if (outage.calls > 0 && below(2) == 0) outage = {outage.start, INT_MAX, ErrorCode::internal};
    storage_->outage = outage;
    history_ += fmt::format("\n[{} {}]", std::to_underlying(outage.start), outage.calls);
    if (below(5) >= files_.size()) {
      use_name(random_name());
    } else {
      use_descriptor();
    }
    storage_->outage = {};
  }

  static constexpr std::array kNames = {"a", "b", "c"};
  std::mt19937_64 random_{seed_of_run()};
  std::map<std::string, NodeId> nodes_;
  std::vector<NodeId> created_;
  std::vector<OpenFile> files_;
  int earlier_failures_ = 0;
  std::string history_;
};

TEST_P(ReferenceModel, MatchesALocalDirectory_SEEDED) {
  const uint64_t steps = run_length(400, 30'000);
  for (uint64_t i = 0; i < steps || storage_->lost_replies < 10; ++i) {
    step();
    ASSERT_FALSE(HasFailure()) << history_.substr(history_.size() - std::min<size_t>(history_.size(), 3000));
  }
  while (!files_.empty()) close_last();
  EXPECT_EQ(parts_->write_back.drain(), 0U);
  for (const char* name : kNames) expect_stored(name);
  // Only the copies of unknown appends remain, each with its note.
  uint64_t copies = 0;
  for (const NodeId id : created_) copies += unknown_appends(id);
  EXPECT_EQ(parts_->staging.unsaved().size(), copies);
  EXPECT_EQ(std::distance(std::filesystem::directory_iterator(home_ + "/staging"), {}), 2 * copies);
}

// The file "f" is open, and another writer changes it too.
class OtherWriter : public MountTest {
 protected:
  void open(int flags) {
    write_elsewhere("old", WriteFlag::create);
    id_ = parts_->resolver.look_up(name_of("f"), kThread).value().node.id;
    descriptor_ = operations().open(id_, O_WRONLY | flags, kThread).value();
    kind_ = (flags & O_APPEND) != 0 ? WriteKind::append : WriteKind::in_place;
  }
  void write(std::string_view data) {
    ASSERT_TRUE(operations().write(id_, 0, data, kind_, {kThread, descriptor_.writer}));
  }
  void write_elsewhere(std::string_view data, WriteFlag flag) {
    ASSERT_TRUE(storage_->inner().write({}, path_of("f"), data, 0, flag));
  }
  Result<void> flush() { return operations().close(id_, {kThread, descriptor_.writer}); }
  void fail_flush(Outage::Start start) {
    storage_->outage = {start, INT_MAX, ErrorCode::internal};
    ASSERT_FALSE(flush());
    storage_->outage = {};
  }
  void expect_conflict(const std::string& contents) {
    EXPECT_TRUE(failed_with(flush(), ErrorCode::stale_handle));
    operations().release(id_, descriptor_);
    EXPECT_EQ(stored("f"), contents);
    EXPECT_EQ(parts_->staging.unsaved().size(), 1U);
  }

  NodeId id_ = 0;
  Descriptor descriptor_;
  WriteKind kind_ = WriteKind::in_place;
};

TEST_P(OtherWriter, IsOverwrittenOnlyByTheFirstUploadWithData) {
  open(O_TRUNC);
  ASSERT_TRUE(flush());  // as a shell does
  write_elsewhere("first", WriteFlag::create);
  write("ours");
  ASSERT_TRUE(flush());
  EXPECT_EQ(stored("f"), "ours");
  write_elsewhere("next", WriteFlag::create);
  write("more");
  expect_conflict("next");
}

TEST_P(OtherWriter, IsNotOverwrittenByALateRetry) {
  open(O_TRUNC);
  write("ours");
  fail_flush(Outage::Start::before_mutation);
  write_elsewhere("next", WriteFlag::create);
  expect_conflict("next");
}

TEST_P(OtherWriter, NeverMakesAnAppendVanishOrRepeatSilently) {
  const std::vector<std::pair<std::string, WriteFlag>> changes = {{"1", WriteFlag::append},
                                                                  {"+", WriteFlag::append},
                                                                  {"", WriteFlag::create},
                                                                  {"old", WriteFlag::create},
                                                                  {"old+", WriteFlag::create}};
  size_t kept = 0;
  for (const Outage::Start start : {Outage::Start::before_mutation, Outage::Start::after_mutation}) {
    for (const auto& [data, flag] : changes) {
      SCOPED_TRACE(kept);
      open(O_APPEND);
      const Descriptor second = operations().open(id_, O_WRONLY | O_APPEND, kThread).value();
      write("1");
      fail_flush(start);
      if (flag == WriteFlag::create) {
        ASSERT_TRUE(storage_->inner().rename({}, path_of("f"), path_of(fmt::format("rotated{}", kept))));
      }
      write_elsewhere(data, flag);
      const std::string before = stored("f").value();
      write("2");
      EXPECT_TRUE(failed_with(operations().close(id_, {kThread, second.writer}), ErrorCode::io));
      EXPECT_TRUE(failed_with(flush(), ErrorCode::io));
      write("3");
      EXPECT_TRUE(flush());
      EXPECT_EQ(stored("f"), before + "23");
      EXPECT_EQ(parts_->staging.unsaved().size(), ++kept);
      for (const Descriptor& descriptor : {second, descriptor_}) operations().release(id_, descriptor);
    }
  }
}

TEST_P(OtherWriter, DoesNotPreventTheRetryOfALaterAppend) {
  open(O_APPEND);
  write_elsewhere("+", WriteFlag::append);
  write("1");
  ASSERT_TRUE(flush());
  write("2");
  fail_flush(Outage::Start::before_mutation);
  EXPECT_TRUE(flush());
  EXPECT_EQ(stored("f"), "old+12");
  EXPECT_TRUE(parts_->staging.unsaved().empty());
}

const auto kStorageName = [](const auto& storage) { return storage.param; };
INSTANTIATE_TEST_SUITE_P(Storages, ReferenceModel, ::testing::Values("local", "sqlite", "memory", "encrypted"),
                         kStorageName);
INSTANTIATE_TEST_SUITE_P(Storages, OtherWriter, ::testing::Values("local", "sqlite", "encrypted"), kStorageName);

}  // namespace
}  // namespace ragfs::fuse
