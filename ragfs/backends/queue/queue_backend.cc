#include "ragfs/backends/queue/queue_backend.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <nlohmann/json.hpp>
#include <set>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/random.h"
#include "ragfs/base/range_check.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/json/json.h"

namespace ragfs {
namespace {

constexpr uint32_t kReadOnly = 0444;
constexpr uint32_t kWriteOnly = 0222;

struct Control {
  std::string_view name;
  uint32_t mode;
};
constexpr std::array<Control, 8> kControls = {{{"ack", kWriteOnly},
                                               {"clear", kWriteOnly},
                                               {"dequeue", kReadOnly},
                                               {"enqueue", kWriteOnly},
                                               {"messages", kReadOnly},
                                               {"peek", kReadOnly},
                                               {"size", kReadOnly},
                                               {"status", kReadOnly}}};

const Control* find_control(std::string_view name) {
  const auto it = std::ranges::find(kControls, name, &Control::name);
  return it == kControls.end() ? nullptr : &*it;
}

// A parsed path: a queue, or one of its control files.
struct Target {
  std::string_view queue;  // "" for the root
  const Control* control = nullptr;
  // A control file directly below the root, such as "/size".
  bool lacks_queue_name() const { return control != nullptr && queue.empty(); }
};

std::unexpected<Error> missing_queue_name() {
  return fail(ErrorCode::invalid_operation, "operation without queue name");
}

std::unexpected<Error> missing_control_file(const Target& target) {
  return fail(ErrorCode::invalid_operation, target.queue.empty() ? "no queue specified" : "no operation specified");
}

Target target_of(PathView path) {
  const Control* control = find_control(path.name());
  const PathView queue = control == nullptr ? path : path.parent();
  return {queue.is_root() ? std::string_view{} : queue.text().substr(1), control};
}

std::unexpected<Error> unsupported(std::string_view operation) {
  return fail(ErrorCode::invalid_operation, fmt::format("QueueFS does not support {}", operation));
}

// Appends `message` as JSON. Returns false as soon as `out` exceeds `max_bytes`. Escaping can make the data six times
// as long, so it is done in pieces, which avoids further copies of that size.
bool append_json(const QueueMessage& message, uint64_t max_bytes, std::string& out) {
  constexpr size_t kPieceBytes = 64 << 10;
  out += fmt::format("{{\"id\":{},\"data\":\"", dump(Json(message.id)));
  for (std::string_view rest = message.data; !rest.empty() && out.size() <= max_bytes;) {
    size_t size = std::min(rest.size(), kPieceBytes);
    // A character has up to three continuation bytes, which must stay in its piece.
    while (size < std::min(rest.size(), kPieceBytes + 3) && (rest[size] & 0xc0) == 0x80) ++size;
    const std::string quoted = dump(Json(rest.substr(0, size)));
    out.append(quoted, 1, quoted.size() - 2);
    rest.remove_prefix(size);
  }
  const double timestamp_secs = static_cast<double>(message.timestamp_ns) / static_cast<double>(kNsPerSec);
  // Messages of old releases of OpenViking have no time.
  out += message.timestamp_ns <= 0 ? "\"}" : fmt::format("\",\"timestamp\":{}}}", dump(Json(timestamp_secs)));
  return out.size() <= max_bytes;
}

Result<Bytes> message_bytes(Result<std::optional<QueueMessage>> message) {
  RAGFS_RETURN_IF_ERROR(message);
  if (!*message) return Bytes::from_static("{}");
  std::string text;
  append_json(**message, UINT64_MAX, text);
  return Bytes::from_string(std::move(text));
}

Result<Bytes> list_messages(QueueStore& store, std::string_view queue, uint64_t max_bytes) {
  RAGFS_ASSIGN_OR_RETURN(auto messages, store.messages(queue, max_bytes));
  std::string text = "[";
  for (QueueMessage& message : messages) {
    if (text.size() > 1) text += ',';
    if (!append_json(message, max_bytes, text)) return queue_too_large(max_bytes);
    std::string().swap(message.data);
  }
  text += ']';
  return Bytes::from_string(std::move(text));
}

FileInfo info_of(std::string_view name, bool is_dir, uint32_t mode) {
  return {.name = std::string(name),
          .mode = mode,
          .mtime_ns = Clock::system().wall_ns(),
          .kind = is_dir ? FileKind::directory : FileKind::file};
}

std::string_view trimmed(std::string_view text) {
  constexpr std::string_view kBlank = " \t\r\n";
  const size_t first = text.find_first_not_of(kBlank);
  return first == std::string_view::npos ? std::string_view{}
                                         : text.substr(first, text.find_last_not_of(kBlank) - first + 1);
}

}  // namespace

Result<void> QueueConfig::validate() const {
  if (visibility_timeout_sec < 0) {
    return fail(ErrorCode::config,
                fmt::format("visibility_timeout_sec: {} is not allowed; it must be 0 or more", visibility_timeout_sec));
  }
  return require_in_range("busy_timeout_ms", busy_timeout_ms, 0, INT32_MAX);
}

Result<std::unique_ptr<QueueBackend>> QueueBackend::open(const QueueConfig& config) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  if (config.db_path.empty()) return std::make_unique<QueueBackend>(make_memory_queue_store(config));
  RAGFS_ASSIGN_OR_RETURN(auto store, open_sqlite_queue_store(config));
  // SQLite transactions are atomic even if the configuration asks for no durability.
  return std::make_unique<QueueBackend>(std::move(store), std::max(config.durability, Durability::atomic));
}

QueueBackend::QueueBackend(std::unique_ptr<QueueStore> store, Durability durability)
    : Backend(FileSystemTraits{.type = "queuefs",
                               .files = FileModel::consumed,
                               .guarantees = {.no_aliases = true,
                                              .atomic_mutations = true,
                                              .reports_effects = true,
                                              .late_apply_bound_ms = 0,
                                              .durability = durability}}),
      store_(std::move(store)) {}

FlaggedResult<void> QueueBackend::mkdir(const Context& /*ctx*/, PathView path, uint32_t mode, CreationHints /*hints*/) {
  RAGFS_RETURN_IF_ERROR(check_fixed_mode(traits_, path, mode, kDefaultDirMode));
  if (path.is_root()) return {};
  const Target target = target_of(path);
  if (target.control != nullptr) {
    return fail(ErrorCode::invalid_operation, fmt::format("'{}' is a control file", target.control->name));
  }
  return store_->create(target.queue);
}

FlaggedResult<void> QueueBackend::ensure_parent_dirs(const Context& /*ctx*/, PathView path, uint32_t mode) {
  const PathView parent = path.parent();
  RAGFS_RETURN_IF_ERROR(check_fixed_mode(traits_, parent, mode, kDefaultDirMode));
  if (parent.is_root()) return {};
  auto created = store_->create(parent.text().substr(1));
  if (!created && created.error().code != ErrorCode::already_exists) return created;
  return {};
}

FlaggedResult<void> QueueBackend::remove(const Context& /*ctx*/, PathView /*path*/,
                                         const VersionCondition& /*condition*/) {
  return unsupported("remove");
}

FlaggedResult<void> QueueBackend::remove_all(const Context& /*ctx*/, PathView path,
                                             const VersionCondition& /*condition*/) {
  if (path.is_root()) return fail(ErrorCode::invalid_operation, "cannot remove root directory");
  const Target target = target_of(path);
  if (target.control != nullptr) return unsupported("remove");
  RAGFS_ASSIGN_OR_RETURN(const auto removed, store_->remove(target.queue));
  if (removed == 0) return queue_not_found(target.queue);
  return {};
}

Result<Bytes> QueueBackend::read_control_file(const Context& ctx, PathView path) {
  const Target target = target_of(path);
  if (target.control == nullptr) return missing_control_file(target);
  if (target.queue.empty()) return missing_queue_name();
  const std::string_view name = target.control->name;
  if (target.control->mode == kWriteOnly) {
    return fail(ErrorCode::invalid_operation,
                fmt::format("Cannot read from '{}'. Use dequeue, peek, size, status, or messages", name));
  }
  if (name == "dequeue" && !ctx.queues.may_dequeue) {
    return fail_client_safe(
        ErrorCode::permission_denied,
        fmt::format("{} removes a message, so it needs the write scope and a plain read (not HEAD, a "
                    "handle's stream, a digest or a browser's address bar); use peek instead",
                    path.text()));
  }
  if (name == "dequeue") return message_bytes(store_->take(target.queue));
  if (name == "peek") return message_bytes(store_->peek(target.queue));
  if (name == "messages") return list_messages(*store_, target.queue, ctx.queues.max_listing_bytes);
  RAGFS_ASSIGN_OR_RETURN(const auto status, store_->status(target.queue));
  if (name == "size") return Bytes::from_string(std::to_string(status.pending));
  Json out;
  out["pending"] = status.pending;
  out["processing"] = status.processing;
  return Bytes::from_string(dump(out));
}

Result<FileContent> QueueBackend::read(const Context& ctx, PathView path, const ReadRange& /*range*/) {
  RAGFS_ASSIGN_OR_RETURN(auto data, read_control_file(ctx, path));
  FileMeta meta{.size = data.size(), .is_exact = false};
  return FileContent{std::move(data), std::move(meta)};
}

Result<WriteResult> QueueBackend::write(const Context& /*ctx*/, PathView path, std::string_view data,
                                        uint64_t /*offset*/, WriteFlag /*flag*/, const WriteOptions& /*options*/) {
  const Target target = target_of(path);
  if (target.control == nullptr) return missing_control_file(target);
  if (target.queue.empty()) return missing_queue_name();
  const std::string_view name = target.control->name;
  Result<void> status;
  if (name == "enqueue") {
    status = store_->push(target.queue, {random_uuid(), std::string(data), Clock::system().wall_ns()});
  } else if (name == "clear") {
    status = store_->clear(target.queue);
  } else if (name == "ack") {
    status = store_->acknowledge(target.queue, trimmed(data));
  } else {
    return fail(ErrorCode::invalid_operation, fmt::format("Cannot write to '{}'. Use enqueue, clear, or ack", name));
  }
  RAGFS_RETURN_IF_ERROR(status);
  return WriteResult{.bytes = data.size(), .meta = {.is_exact = false}};
}

FlaggedResult<void> QueueBackend::set_attributes(const Context& /*ctx*/, PathView path, const AttributeChange& change) {
  if (!change.touch) return unsupported(change.size ? "truncate" : "chmod");
  const Target target = target_of(path);
  if (target.lacks_queue_name()) return missing_queue_name();
  if (target.control != nullptr) return {};
  return fail(ErrorCode::invalid_operation, "QueueFS only supports control files");
}

FlaggedResult<std::vector<FileInfo>> QueueBackend::read_dir(const Context& /*ctx*/, PathView path,
                                                            const ReadDirOptions& /*options*/) {
  const Target target = target_of(path);
  if (target.control != nullptr) return fail(ErrorCode::not_a_directory, std::string(path.text()));
  RAGFS_ASSIGN_OR_RETURN(const auto names, store_->names());
  bool found = target.queue.empty();
  std::set<std::string_view> children;
  for (const std::string& name : names) {
    if (name == target.queue) found = true;
    if (!target.queue.empty() && (!is_queue_or_below(name, target.queue) || name == target.queue)) continue;
    const std::string_view rest =
        target.queue.empty() ? std::string_view(name) : std::string_view(name).substr(target.queue.size() + 1);
    children.insert(rest.substr(0, rest.find('/')));
  }
  std::vector<FileInfo> entries;
  for (const std::string_view child : children) entries.push_back(info_of(child, true, kDefaultDirMode));
  if (!children.empty() || target.queue.empty()) return entries;  // only a leaf queue lists control files
  if (!found) return fail(ErrorCode::not_found, fmt::format("queue not found: {}", target.queue));
  for (const Control& control : kControls) entries.push_back(info_of(control.name, false, control.mode));
  return entries;
}

Result<FileStatus> QueueBackend::stat(const Context& /*ctx*/, PathView path) {
  if (path.is_root()) return FileStatus{info_of("/", true, kDefaultDirMode)};
  const Target target = target_of(path);
  if (target.lacks_queue_name()) return missing_queue_name();
  if (target.control != nullptr) return FileStatus{info_of(target.control->name, false, target.control->mode)};
  RAGFS_ASSIGN_OR_RETURN(const auto found, store_->exists(target.queue));
  if (!found) return queue_not_found(target.queue);
  return FileStatus{info_of(path.name(), true, kDefaultDirMode)};
}

FlaggedResult<void> QueueBackend::rename(const Context& /*ctx*/, PathView /*from*/, PathView /*to*/,
                                         RenameSource /*allowed*/, const VersionCondition& /*condition*/) {
  return unsupported("rename");
}

// A stat() of the root would not reach the store.
Result<void> QueueBackend::health(Deadline /*deadline*/) { return drop_value(store_->exists("ragfs-health")); }

}  // namespace ragfs
