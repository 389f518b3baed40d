#include "ragfs/server/files/grep_source.h"

#include <nlohmann/json.hpp>

#include "ragfs/base/result_macros.h"
#include "ragfs/server/routes/reply.h"

namespace ragfs::server {
namespace {

constexpr int64_t kLookAheadMs = 1'000;  // time limit of the search for one match beyond node_limit

Json grep_context_json(std::vector<GrepLine> lines) {
  Json list = Json::array();
  for (GrepLine& line : lines) list.push_back({{"line", line.line}, {"content", std::move(line.content)}});
  return list;
}

Json grep_match_json(PathView root, GrepMatch match) {
  std::string file(root.text());
  if (match.file != ".") file += (root.is_root() ? "" : "/") + match.file;
  Json json = json_with_name("file", file);
  json["line"] = match.line;
  json["content"] = nullptr;  // the lines come last, because adding a key may copy the other values
  if (!match.before.empty() || !match.after.empty()) {
    Json& metadata = json["metadata"] = {{"before", nullptr}, {"after", nullptr}};
    metadata["before"] = grep_context_json(std::move(match.before));
    metadata["after"] = grep_context_json(std::move(match.after));
  }
  json["content"] = std::move(match.content);
  return json;
}

}  // namespace

std::string GrepSummary::line() const {
  Json json = {{"type", "summary"}, {"count", count}};
  if (truncated) json["truncated"] = true;
  return dump(with_skipped(std::move(json), skipped)) + "\n";
}

Result<GrepSummary> grep_lines(FileSystem& fs, Context& ctx, PathView root, GrepOptions options, const TextSink& sink) {
  const uint64_t limit = options.node_limit.value_or(UINT64_MAX);
  if (limit != UINT64_MAX) options.node_limit = limit + 1;
  GrepSummary summary;
  options.on_unreadable = summary.skipped.sink();
  bool stopped = false;
  const auto look_ahead_at_limit = [&] {
    if (summary.count == limit) ctx.deadline = Deadline::earlier(ctx.deadline, Deadline::in_ms(kLookAheadMs));
  };
  look_ahead_at_limit();
  const Result<void> done = fs.grep(ctx, root, options, [&](GrepMatch&& match) {
    summary.truncated = summary.count == limit;
    if (summary.truncated) return false;
    stopped = !dump_in_pieces(grep_match_json(root, std::move(match)), "\n", sink);
    ++summary.count;
    look_ahead_at_limit();
    return !stopped;
  });
  if (stopped) return fail(ErrorCode::cancelled, "the client stopped reading");
  if (done) return summary;
  // Once the requested matches are complete, a failure only leaves open whether there are more. A limit of 0 is
  // reached before the search starts, so in that case an error other than a timeout, such as not_found, is returned.
  if (summary.count < limit || (limit == 0 && done.error().code != ErrorCode::timeout)) {
    return std::unexpected(done.error());
  }
  summary.truncated = true;
  return summary;
}

GrepSource::SearchSlot GrepSource::try_acquire_slot(std::atomic<int>& running) {
  const bool available = running.fetch_add(1) < kMaxSearches;
  SearchSlot slot(&running);
  return available ? std::move(slot) : nullptr;
}

GrepSource::GrepSource(FileSystem& fs, Context context, Path root, GrepOptions options, int64_t stall_ms,
                       SearchSlot slot)
    : fs_(fs),
      context_(std::move(context)),
      root_(std::move(root)),
      options_(std::move(options)),
      stall_ms_(stall_ms),
      slot_(std::move(slot)) {
  context_.cancellation = &cancellation_;
  thread_ = Thread("ragfs-grep", [this] { run(); });
}

GrepSource::~GrepSource() {
  abandon();
  thread_.join();
}

void GrepSource::abandon() {
  {
    const MutexLock lock(mutex_);  // prevents a lost wakeup in push()
    cancellation_.request();
  }
  changed_.notify_all();
}

bool GrepSource::push(std::string_view piece) {
  const Deadline deadline = Deadline::in_ms(stall_ms_);
  const MutexLock lock(mutex_);
  while (!cancellation_.is_requested() && buffer_.size() >= kBufferBytes) {
    if (!changed_.wait_until(mutex_, deadline)) return false;
  }
  if (cancellation_.is_requested()) return false;
  buffer_ += piece;
  is_within_line_ = !piece.ends_with('\n');
  changed_.notify_all();
  return true;
}

Result<void> GrepSource::search() {
  const auto summary = grep_lines(fs_, context_, root_, options_, [&](std::string_view piece) {
    // Time spent waiting for the client does not count against the deadline.
    const int64_t remaining_ns = context_.deadline.remaining_ns();
    const bool pushed = push(piece);
    if (!context_.deadline.is_never()) context_.deadline = Deadline::in_ns(remaining_ns);
    return pushed;
  });
  RAGFS_RETURN_IF_ERROR(summary);
  const MutexLock lock(mutex_);
  buffer_ += summary->line();
  return {};
}

void GrepSource::run() {
  Result<void> outcome;
  try {
    outcome = search();
  } catch (const std::exception& e) {  // an uncaught exception would terminate the process
    outcome = fail(ErrorCode::internal, e.what());
  }
  const MutexLock lock(mutex_);
  done_ = true;
  outcome_ = std::move(outcome);
  changed_.notify_all();
}

Result<Bytes> GrepSource::next() {
  const MutexLock lock(mutex_);
  while (buffer_.empty() && !done_) {
    // Send an empty line as a heartbeat, so that the client sees that the search is still running.
    if (!changed_.wait_until(mutex_, Deadline::in_ms(stall_ms_ / 4)) && buffer_.empty() && !done_ && !is_within_line_) {
      return Bytes::from_static("\n");
    }
  }
  if (buffer_.empty() && !outcome_) return std::unexpected(outcome_.error());
  std::string part = std::move(buffer_);
  buffer_.clear();
  changed_.notify_all();
  return Bytes::from_string(std::move(part));
}

}  // namespace ragfs::server
