#include "tools/stress/oracle.h"

#include <fmt/format.h>

#include <algorithm>
#include <utility>

#include "ragfs/base/hash.h"

namespace ragfs::stress {
namespace {

constexpr uint64_t kAbsent = 1;
constexpr uint64_t kIsDirectory = 2;
constexpr uint64_t kNotDirectory = 3;
constexpr size_t kListingTextBytes = 1500;
constexpr size_t kVersionsBeforePruning = 16;

// Converts an error that describes the path, rather than a failure, to a state.
std::optional<PathState> of_error(const Error& error) {
  switch (error.code) {
    case ErrorCode::not_found: return PathState::absent();
    case ErrorCode::is_a_directory: return PathState{kIsDirectory, true, "a directory"};
    case ErrorCode::not_a_directory: return PathState{kNotDirectory, true, "not a directory"};
    default: return std::nullopt;
  }
}

uint64_t digest_of(const FileInfo& info, uint64_t seed) {
  const std::array<uint64_t, 4> fields{info.size, info.mode, static_cast<uint64_t>(info.mtime_ns),
                                       static_cast<uint64_t>(info.kind)};
  return hash64({reinterpret_cast<const char*>(fields.data()), sizeof fields}, hash64(info.name, seed));
}

std::string describe_entry(const FileInfo& info) {
  return fmt::format("{} size={} mode={:o} mtime={}", info.is_dir() ? "directory" : "file", info.size, info.mode,
                     info.mtime_ns);
}

}  // namespace

PathState PathState::absent() { return {kAbsent, false, "absent"}; }

std::optional<PathState> PathState::of_content(const Result<Bytes>& content) {
  if (!content) return of_error(content.error());
  return PathState{hash64(content->view(), 7), true, std::string(content->view().substr(0, Oracle::kTextBytes))};
}

std::optional<PathState> PathState::of_entry(const Result<FileInfo>& entry) {
  if (!entry) return of_error(entry.error());
  FileInfo nameless = *entry;
  nameless.name.clear();
  return PathState{digest_of(nameless, 8), true, describe_entry(*entry)};
}

std::optional<PathState> PathState::of_listing(const Result<std::vector<FileInfo>>& entries, bool with_text) {
  if (!entries) return of_error(entries.error());
  // Listings are unordered, so the entries' digests are summed.
  PathState state{9, true, {}};
  for (const FileInfo& info : *entries) state.digest += digest_of(info, 9);
  if (!with_text) return state;
  std::vector<FileInfo> sorted = *entries;
  sort_entries(sorted);
  for (const FileInfo& info : sorted) {
    state.text += fmt::format("\n        {} {}", info.name, describe_entry(info));
    if (state.text.size() > kListingTextBytes) {
      state.text += "\n        ...";
      break;
    }
  }
  return state;
}

std::string Violation::text() const {
  constexpr std::array<std::string_view, kAspectCount> kNames{"content", "entry", "listing"};
  std::string text = fmt::format("{}: {} of {} by {} in [{}, {}] saw: {}\n  backend history:", kind,
                                 kNames[static_cast<size_t>(aspect)], path, operation, start, end, seen);
  constexpr size_t kShown = 12;
  const size_t first = versions.size() > kShown ? versions.size() - kShown : 0;
  for (size_t i = first; i < versions.size(); ++i) {
    const Version& version = versions[i];
    const std::string to = version.to == UINT64_MAX ? "now" : std::to_string(version.to);
    text += fmt::format("\n    [{}, {}] {}", version.from, to, version.state.text);
  }
  return text;
}

size_t Oracle::add(PathView path) {
  const auto existing = index_.find(std::string(path.text()));
  if (existing != index_.end()) return existing->second;
  const size_t parent_index = path.is_root() ? 0 : add(path.parent());
  const size_t index = paths_.size();
  auto tracked = std::make_unique<TrackedPath>();
  tracked->path = Path(path);
  tracked->parent = parent_index;
  tracked->end = index + 1;
  paths_.push_back(std::move(tracked));
  index_.emplace(std::string(path.text()), index);
  for (size_t at = index; at != 0;) {
    at = paths_[at]->parent;
    paths_[at]->end = index + 1;
  }
  return index;
}

size_t Oracle::find(std::string_view path) const {
  const auto found = index_.find(std::string(path));
  return found == index_.end() ? kNotTracked : found->second;
}

uint64_t Oracle::oldest_read_start() const {
  uint64_t oldest = now();
  for (const std::atomic<uint64_t>& start : read_starts_) {
    const uint64_t at = start.load(std::memory_order_seq_cst);
    if (at != 0) oldest = std::min(oldest, at);
  }
  return oldest;
}

void Oracle::record(size_t index, Aspect aspect, PathState state, uint64_t from, uint64_t to) {
  TrackedPath& tracked = *paths_[index];
  MutexLock lock(tracked.mutex);
  std::deque<Version>& history = tracked.history[static_cast<size_t>(aspect)];
  if (!history.empty()) {
    if (history.back().state.digest == state.digest) return;
    history.back().to = to;
  }
  history.push_back({from, UINT64_MAX, std::move(state)});
  if (history.size() <= kVersionsBeforePruning) return;
  const uint64_t oldest = oldest_read_start();
  while (history.size() > kVersionsBeforePruning / 2 && history.front().to <= oldest) history.pop_front();
}

void Oracle::expire_old_versions() {
  const uint64_t to = advance();
  for (const auto& tracked : paths_) {
    MutexLock lock(tracked->mutex);
    for (std::deque<Version>& history : tracked->history) {
      for (Version& version : history) {
        if (&version != &history.back()) version.to = std::min(version.to, to);
      }
    }
  }
}

uint64_t Oracle::begin_read(size_t reader) {
  // Publish a lower bound before taking the start. A version that is pruned in between also ended before the start.
  read_starts_[reader].store(now(), std::memory_order_seq_cst);
  return now();
}

void Oracle::end_read(size_t reader) { read_starts_[reader].store(0, std::memory_order_seq_cst); }

template <typename Match>
bool Oracle::had_state(size_t index, Aspect aspect, const Match& match, uint64_t start, uint64_t end) const {
  const TrackedPath& tracked = *paths_[index];
  MutexLock lock(tracked.mutex);
  return std::ranges::any_of(tracked.history[static_cast<size_t>(aspect)], [&](const Version& version) {
    return version.from <= end && version.to > start && match(version.state);
  });
}

template <typename Match>
std::optional<Violation> Oracle::check_with(size_t index, Aspect aspect, const Match& match, std::string_view seen,
                                            uint64_t start, uint64_t end) const {
  if (had_state(index, aspect, match, start, end)) return std::nullopt;
  MutexLock wait_for_changes(change_mutex_);
  if (had_state(index, aspect, match, start, end)) return std::nullopt;
  const TrackedPath& tracked = *paths_[index];
  MutexLock lock(tracked.mutex);
  const std::deque<Version>& history = tracked.history[static_cast<size_t>(aspect)];
  bool after = false;
  Violation violation;
  for (const Version& version : history) {
    if (version.to > start) {
      after = after || match(version.state);
    } else if (match(version.state)) {
      violation.missed.assign(1, version.to);
    } else if (!violation.missed.empty()) {
      violation.missed.push_back(version.to);
    }
  }
  violation.path = tracked.path.text();
  violation.aspect = aspect;
  violation.start = start;
  violation.end = end;
  violation.seen = seen;
  violation.kind = !violation.missed.empty() ? "stale" : after ? "from the future" : "unknown version";
  if (!violation.missed.empty() && may_be_stale_ && may_be_stale_(violation)) return std::nullopt;
  violation.versions.assign(history.begin(), history.end());
  return violation;
}

std::optional<Violation> Oracle::check(size_t index, Aspect aspect, const PathState& seen, uint64_t start,
                                       uint64_t end) const {
  return check_with(
      index, aspect, [&](const PathState& state) { return state.digest == seen.digest; }, seen.text, start, end);
}

std::optional<Violation> Oracle::check_presence(size_t index, bool present, uint64_t start, uint64_t end) const {
  return check_with(
      index, Aspect::entry, [&](const PathState& state) { return state.present == present; },
      present ? "present" : "absent", start, end);
}

std::optional<Violation> Oracle::check_range(size_t index, std::string_view range, size_t offset, size_t size,
                                             uint64_t start, uint64_t end) const {
  const auto matches = [&](const PathState& state) {
    if (!state.present || state.digest == kIsDirectory || state.digest == kNotDirectory) return false;
    const std::string_view text = state.text;
    return range == (offset < text.size() ? text.substr(offset, size) : std::string_view{});
  };
  return check_with(index, Aspect::content, matches, range, start, end);
}

bool Oracle::was_not_directory(size_t index, uint64_t start, uint64_t end) const {
  const auto not_directory = [](const PathState& state) {
    return state.digest == kAbsent || state.digest == kNotDirectory;
  };
  if (had_state(index, Aspect::listing, not_directory, start, end)) return true;
  MutexLock wait_for_changes(change_mutex_);
  return had_state(index, Aspect::listing, not_directory, start, end);
}

}  // namespace ragfs::stress
