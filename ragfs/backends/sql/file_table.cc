#include "ragfs/backends/sql/file_table.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <charconv>
#include <iterator>
#include <map>
#include <utility>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/pause_point.h"
#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/clock.h"
#include "ragfs/fs/utf8.h"

namespace ragfs {
namespace {

using sql::Param;
using sql::QueryResult;
using sql::Row;

constexpr uint64_t kPartBytes = 1 << 20;
constexpr size_t kMaxPaths = 512;  // per statement
constexpr int kReadAttempts = 8;

// The columns that entry_of() expects, in order.
constexpr std::string_view kEntryColumns = "is_dir, mode, size, mod_time, mod_nanos, version, parts";

SqlEntry entry_of(const Row& row, size_t first) {
  return {.is_dir = row[first].number != 0,
          .mode = static_cast<uint32_t>(row[first + 1].number),
          .size = static_cast<uint64_t>(row[first + 2].number),
          .mtime_ns = row[first + 3].number * kNsPerSec + row[first + 4].number,
          .version = row[first + 5].number,
          .parts = row[first + 6].number};
}

// Upstream stores whole seconds in `mod_time`, so the fraction has its own column.
struct SqlTime {
  explicit SqlTime(int64_t ns) : secs(ns / kNsPerSec), nanos(ns % kNsPerSec) {
    if (nanos < 0) --secs, nanos += kNsPerSec;
  }
  int64_t secs;
  int64_t nanos;
};

// A random non-negative ID, used for SqlEntry::version and SqlEntry::parts.
int64_t new_version() { return static_cast<int64_t>(random_u64() >> 1); }

// The value of the column `dir` for the children of `dir`: "/d/" for /d. The database generates that column from
// `path`. The root row also gets "/", so queries for children exclude it with `path <> '/'`.
std::string dir_key(PathView dir) { return dir.is_root() ? "/" : fmt::format("{}/", dir.text()); }

// All paths below `dir` sort between `first` and `end`, because '0' follows '/' in ASCII.
struct SubtreeRange {
  explicit SubtreeRange(PathView dir) : first(dir_key(dir)), end(first) { end.back() = '0'; }
  std::string first;
  std::string end;
};

// Returns "(?,?,...)" for the values in `params`. First pads them to a power of two by repeating the last value, which
// limits the number of distinct prepared statements.
std::string pad_in_list(std::vector<Param>& params) {
  params.resize(std::bit_ceil(params.size()), params.back());
  std::string list = "(?";
  for (size_t i = 1; i < params.size(); ++i) list += ",?";
  return list + ")";
}

// The index of each directory's listing, by dir_key().
using ListingIndexes = std::map<std::string, size_t, std::less<>>;

// Adds a row of FileTable::select_listings() to the listing that it belongs to.
void add_listing_row(const Row& row, const ListingIndexes& indexes, std::vector<SqlListing>& listings) {
  if (!PathView::is_normal(row[1].text)) return;  // a malformed path written by another program
  const bool is_child = row[0].number == 1;
  const PathView path = PathView::from_normal(row[1].text);
  const PathView dir = is_child ? path.parent() : path;
  const auto index = indexes.find(dir_key(dir));
  if (index == indexes.end()) return;  // another directory, which a table with a changed collation treats as equal
  SqlListing& listing = listings[index->second];
  if (is_child) {
    listing.children.push_back(entry_of(row, 2).info(path.name()));
  } else {
    listing.self = entry_of(row, 2);
  }
}

}  // namespace

FileMeta SqlEntry::meta() const {
  return {.size = size, .mode = mode, .mtime_ns = mtime_ns, .version = fmt::format("{:x}", version)};
}

std::optional<int64_t> SqlEntry::parse_version(std::string_view text) {
  int64_t number = 0;
  const auto [end, error] = std::from_chars(text.data(), text.data() + text.size(), number, 16);
  if (error != std::errc() || end != text.data() + text.size()) return std::nullopt;
  return number;
}

FileInfo SqlEntry::info(std::string_view name) const {
  return {.name = std::string(name),
          .size = size,
          .mode = mode,
          .mtime_ns = mtime_ns,
          .kind = is_dir ? FileKind::directory : FileKind::file,
          .version_hash = is_dir ? 0 : hash64(meta().version)};
}

Result<QueryResult> FileTable::run(PathView path, std::string_view statement, std::span<const Param> params) {
  RAGFS_PAUSE_POINT("sql.statement");
  // SQLite notices an interrupt (Ctrl-C) only while it waits for a lock. This check also ends a series of statements.
  if (should_abandon_wait()) return checked(path, fail(ErrorCode::timeout, "interrupted"));
  return checked(path, connection_.run(statement, params, deadline_));
}

Result<QueryResult> FileTable::run_bulk(PathView path, std::string_view statement,
                                        std::initializer_list<Param> params) {
  RAGFS_PAUSE_POINT("sql.statement");
  return checked(path, connection_.run_bulk(statement, {params.begin(), params.size()}, deadline_));
}

Result<QueryResult> FileTable::checked(PathView path, Result<QueryResult> result) {
  if (result) return result;
  Error error = std::move(result.error());
  failed_ = true;
  // A duplicate key means that a concurrent transaction has created the path. A retry will find its row.
  had_conflict_ = error.code == ErrorCode::would_block || error.code == ErrorCode::already_exists ||
                  error.code == ErrorCode::network;
  error.message = fmt::format("{}: {}", path.text(), error.message);
  return std::unexpected(std::move(error));
}

Result<QueryResult> FileTable::run(PathView path, std::string_view statement, std::initializer_list<Param> params) {
  return run(path, statement, std::span<const Param>(params.begin(), params.size()));
}

Result<std::optional<SqlEntry>> FileTable::find_one(PathView path, std::string_view lock) {
  if (!is_valid_utf8(path.text())) return std::nullopt;  // check_new() rejects such a path, so it has no row
  RAGFS_ASSIGN_OR_RETURN(
      auto result, run(path, fmt::format("SELECT {} FROM files WHERE path = ?{}", kEntryColumns, lock), {path.text()}));
  if (result.rows.empty()) return std::nullopt;
  return entry_of(result.rows.front(), 0);
}

Result<std::optional<SqlEntry>> FileTable::find(PathView path) { return find_one(path, ""); }

Result<std::optional<SqlEntry>> FileTable::find_for_update(PathView path) { return find_one(path, dialect_.lock_row); }

Result<bool> FileTable::has_children(PathView dir) {
  const std::string key = dir_key(dir);
  RAGFS_ASSIGN_OR_RETURN(auto result, run(dir, "SELECT 1 FROM files WHERE dir = ? AND path <> '/' LIMIT 1", {key}));
  return !result.rows.empty();
}

Result<SqlFile> FileTable::read(PathView path, uint64_t offset, uint64_t size, std::optional<int64_t> cached_version) {
  if (!is_valid_utf8(path.text())) return fail_at(ErrorCode::not_found, path);
  const bool whole = offset == 0 && size == 0;
  std::string content = whole ? "data" : "substr(data, ?, ?)";
  if (cached_version) content = fmt::format("CASE WHEN version <> ? THEN {} END", content);
  const std::string statement =
      fmt::format("SELECT length(data), {}, {} FROM files WHERE path = ?", kEntryColumns, content);
  // substr() takes 1-based 32-bit positions. No inline content is longer than that.
  constexpr uint64_t kMaxPosition = INT32_MAX - 1;
  const auto from = static_cast<int64_t>(std::min(offset, kMaxPosition) + 1);
  const auto count = static_cast<int64_t>(size == 0 ? kMaxPosition : std::min(size, kMaxPosition));
  std::vector<Param> params;
  if (cached_version) params.emplace_back(*cached_version);
  if (!whole) params.insert(params.end(), {from, count});
  params.emplace_back(path.text());
  for (int attempt = 0; attempt < kReadAttempts; ++attempt) {
    RAGFS_ASSIGN_OR_RETURN(auto result, run(path, statement, params));
    if (result.rows.empty()) return fail_at(ErrorCode::not_found, path);
    Row& row = result.rows.front();
    SqlFile file{.path = std::string(path.text()), .entry = entry_of(row, 1), .data = std::move(row.back().text)};
    if (file.entry.is_dir) return fail_at(ErrorCode::is_a_directory, path);
    if (file.entry.version == cached_version) return file;
    // Another program that replaces a large file sets `data` and `size`, and may leave `parts` unchanged. The old parts
    // are then deleted with the next write or removal.
    if (file.entry.parts == 0 || row.front().number > 0 || file.entry.size <= kInlineBytes) return file;
    RAGFS_ASSIGN_OR_RETURN(auto data, read_parts_unless_replaced(path, file.entry, offset, size));
    if (!data) continue;  // replaced during the read
    file.data = std::move(*data);
    return file;
  }
  return fail(ErrorCode::io,
              fmt::format("{}: the file was replaced during every attempt to read it; retry later", path.text()));
}

Result<std::optional<std::string>> FileTable::read_parts_unless_replaced(PathView path, const SqlEntry& entry,
                                                                         uint64_t offset, uint64_t size) {
  const uint64_t begin = std::min(offset, entry.size);
  const uint64_t end = size == 0 || size > entry.size - begin ? entry.size : begin + size;
  std::string data;
  if (begin == end) return data;
  const uint64_t first = begin / kPartBytes;
  const uint64_t last = (end - 1) / kPartBytes;
  data.reserve((last - first + 1) * kPartBytes);
  for (uint64_t part = first; part <= last; ++part) {
    RAGFS_ASSIGN_OR_RETURN(auto result, run(path, "SELECT data FROM file_parts WHERE owner = ? AND part = ?",
                                            {entry.parts, static_cast<int64_t>(part)}));
    if (result.rows.empty()) return std::nullopt;
    data += result.rows.front().front().text;
  }
  data.erase(0, begin - first * kPartBytes);
  data.resize(std::min<size_t>(data.size(), end - begin));
  return data;
}

Result<std::vector<SqlFile>> FileTable::find_many(std::span<const PathView> paths, bool with_data) {
  std::vector<SqlFile> files;
  std::vector<PathView> unique_paths;
  std::ranges::copy_if(paths, std::back_inserter(unique_paths),
                       [](PathView path) { return is_valid_utf8(path.text()); });
  std::ranges::sort(unique_paths);
  unique_paths.erase(std::ranges::unique(unique_paths).begin(), unique_paths.end());
  for (size_t at = 0; at < unique_paths.size(); at += kMaxPaths) {
    const size_t count = std::min(unique_paths.size() - at, kMaxPaths);
    std::vector<Param> params;
    for (size_t i = 0; i < count; ++i) params.emplace_back(unique_paths[at + i].text());
    const std::string list = pad_in_list(params);
    RAGFS_ASSIGN_OR_RETURN(auto result, run(unique_paths[at],
                                            fmt::format("SELECT path, {}{} FROM files WHERE path IN {}", kEntryColumns,
                                                        with_data ? ", data" : "", list),
                                            params));
    for (Row& row : result.rows) {
      files.push_back({.path = std::move(row[0].text), .entry = entry_of(row, 1), .data = {}});
      if (with_data) files.back().data = std::move(row.back().text);
    }
  }
  return files;
}

Result<QueryResult> FileTable::select_listings(std::span<const PathView> dirs, std::string_view limit) {
  std::vector<Param> params;
  std::vector<std::string> keys;
  for (const PathView dir : dirs) {
    params.emplace_back(dir.text());
    keys.push_back(dir_key(dir));
  }
  const std::string list = pad_in_list(params);
  const size_t list_size = params.size();  // the statement has two lists of this size
  for (const std::string& key : keys) params.emplace_back(std::string_view(key));
  params.resize(2 * list_size, params.back());
  // A single statement reads each directory and its children from the same snapshot. The first column is 0 for the
  // row of a directory itself and 1 for a child.
  return run(dirs.front(),
             fmt::format("SELECT 0, path, {0} FROM files WHERE path IN {1} UNION ALL "
                         "SELECT 1, path, {0} FROM files WHERE dir IN {1} AND path <> '/'{2}",
                         kEntryColumns, list, limit),
             params);
}

Result<std::vector<SqlListing>> FileTable::list(std::span<const PathView> dirs, uint32_t max_entries) {
  const bool is_bounded = dirs.size() == 1 && max_entries != UINT32_MAX;
  const uint64_t max_rows = uint64_t{max_entries} + 1;  // including the directory itself
  const std::string limit = is_bounded ? fmt::format(" LIMIT {}", max_rows + 1) : "";

  ListingIndexes first_index;
  std::vector<PathView> unique_dirs;
  for (size_t i = 0; i < dirs.size(); ++i) {
    if (!is_valid_utf8(dirs[i].text())) continue;  // cannot exist; see check_new()
    if (first_index.emplace(dir_key(dirs[i]), i).second) unique_dirs.push_back(dirs[i]);
  }

  std::vector<SqlListing> listings(dirs.size());
  for (size_t at = 0; at < unique_dirs.size(); at += kMaxPaths) {
    const auto batch = std::span(unique_dirs).subspan(at, std::min(unique_dirs.size() - at, kMaxPaths));
    RAGFS_ASSIGN_OR_RETURN(const QueryResult result, select_listings(batch, limit));
    if (is_bounded && result.rows.size() > max_rows) return fail_at(ErrorCode::too_large, dirs.front());
    for (const Row& row : result.rows) add_listing_row(row, first_index, listings);
  }

  // A repeated directory gets a copy of its first listing.
  for (size_t i = 0; i < dirs.size(); ++i) {
    const auto it = first_index.find(dir_key(dirs[i]));
    if (it != first_index.end() && it->second != i) listings[i] = listings[it->second];
  }
  return listings;
}

Result<void> FileTable::check_new(PathView path) const {
  if (!is_valid_utf8(path.text())) {
    return fail(ErrorCode::invalid_path, fmt::format("{}: names in a database must be UTF-8", path.text()));
  }
  if (path.text().size() <= dialect_.max_path_bytes) return {};
  return fail(ErrorCode::invalid_path, fmt::format("{}: the path exceeds this database's limit of {} bytes",
                                                   path.text(), dialect_.max_path_bytes));
}

Result<void> FileTable::add_directory(PathView path, uint32_t mode, int64_t now_ns) {
  RAGFS_RETURN_IF_ERROR(check_new(path));
  const SqlTime now(now_ns);
  return drop_value(run(path,
                        "INSERT INTO files (path, is_dir, mode, size, mod_time, mod_nanos, version, parts, data) "
                        "VALUES (?, 1, ?, 0, ?, ?, ?, 0, NULL)",
                        {path.text(), int64_t{mode}, now.secs, now.nanos, new_version()}));
}

Result<SqlEntry> FileTable::add_file(PathView path, std::string_view data, int64_t now_ns) {
  RAGFS_RETURN_IF_ERROR(check_new(path));
  RAGFS_RETURN_IF_ERROR(check_content_size(path, data.size()));
  SqlEntry entry{.mode = kDefaultFileMode, .size = data.size(), .mtime_ns = now_ns, .version = new_version()};
  if (data.size() > kInlineBytes) {
    entry.parts = new_version();
    RAGFS_RETURN_IF_ERROR(put_parts(path, entry.parts, data));
    data = {};
  }
  const SqlTime now(now_ns);
  RAGFS_RETURN_IF_ERROR(run(path,
                            "INSERT INTO files (path, is_dir, mode, size, mod_time, mod_nanos, version, parts, data) "
                            "VALUES (?, 0, ?, ?, ?, ?, ?, ?, ?)",
                            {path.text(), int64_t{entry.mode}, static_cast<int64_t>(entry.size), now.secs, now.nanos,
                             entry.version, entry.parts, sql::Blob{data}}));
  return entry;
}

Result<SqlEntry> FileTable::set_content(PathView path, const SqlEntry& old, std::string_view data, int64_t now_ns) {
  RAGFS_RETURN_IF_ERROR(check_content_size(path, data.size()));
  SqlEntry entry = old;
  entry.size = data.size();
  entry.mtime_ns = now_ns;
  entry.version = new_version();
  entry.parts = data.size() > kInlineBytes ? new_version() : 0;
  if (old.parts != 0) {
    RAGFS_RETURN_IF_ERROR(drop_parts(path, old.parts));
  }
  if (entry.parts != 0) {
    RAGFS_RETURN_IF_ERROR(put_parts(path, entry.parts, data));
    data = {};
  }
  const SqlTime now(now_ns);
  RAGFS_RETURN_IF_ERROR(run(path,
                            "UPDATE files SET size = ?, mod_time = ?, mod_nanos = ?, version = ?, parts = ?, data = ? "
                            "WHERE path = ?",
                            {static_cast<int64_t>(entry.size), now.secs, now.nanos, entry.version, entry.parts,
                             sql::Blob{data}, path.text()}));
  return entry;
}

Result<void> FileTable::check_content_size(PathView path, uint64_t size) const {
  Result<void> fits = connection_.check_value_size(size > kInlineBytes ? kPartBytes : size);
  if (!fits) fits.error().message = fmt::format("{}: {}", path.text(), fits.error().message);
  return fits;
}

Result<void> FileTable::put_parts(PathView path, int64_t owner, std::string_view data) {
  for (int64_t part = 0; !data.empty(); ++part) {
    const std::string_view piece = data.substr(0, kPartBytes);
    RAGFS_RETURN_IF_ERROR(
        run(path, "INSERT INTO file_parts (owner, part, data) VALUES (?, ?, ?)", {owner, part, sql::Blob{piece}}));
    data.remove_prefix(piece.size());
  }
  return {};
}

Result<void> FileTable::drop_parts(PathView path, int64_t owner) {
  return drop_value(run_bulk(path, "DELETE FROM file_parts WHERE owner = ?", {owner}));
}

Result<void> FileTable::set_mode(PathView path, uint32_t mode) {
  return drop_value(
      run(path, "UPDATE files SET mode = ?, version = ? WHERE path = ?", {int64_t{mode}, new_version(), path.text()}));
}

Result<void> FileTable::set_time(PathView path, int64_t now_ns) {
  const SqlTime now(now_ns);
  return drop_value(run(path, "UPDATE files SET mod_time = ?, mod_nanos = ?, version = ? WHERE path = ?",
                        {now.secs, now.nanos, new_version(), path.text()}));
}

Result<void> FileTable::erase(PathView path, const SqlEntry& entry) {
  if (entry.parts != 0) {
    RAGFS_RETURN_IF_ERROR(drop_parts(path, entry.parts));
  }
  return drop_value(run(path, "DELETE FROM files WHERE path = ?", {path.text()}));
}

Result<void> FileTable::erase_below(PathView dir) {
  const SubtreeRange range(dir);
  // The comparison is strict, so the root row "/" is kept.
  for (const std::string_view statement :
       {"DELETE FROM file_parts WHERE owner IN (SELECT parts FROM files WHERE parts <> 0 AND path > ? AND path < ?)",
        "DELETE FROM files WHERE path > ? AND path < ?"}) {
    RAGFS_RETURN_IF_ERROR(run_bulk(dir, statement, {range.first, range.end}));
  }
  return {};
}

Result<void> FileTable::move(PathView from, PathView to, bool is_dir) {
  RAGFS_RETURN_IF_ERROR(check_new(to));
  const std::string_view old = from.text();
  // `rest` is the 1-based position in `path` after the prefix `old`, as Dialect::moved_path expects it.
  // SQL positions count bytes or characters; UTF-8 continuation bytes (10xxxxxx) start no character.
  const auto characters = std::ranges::count_if(old, [](char byte) { return (byte & 0xc0) != 0x80; });
  const int64_t rest = (dialect_.counts_bytes ? static_cast<int64_t>(old.size()) : characters) + 1;
  auto moved =
      run(from, fmt::format("UPDATE files SET path = {} WHERE path = ?", dialect_.moved_path), {to.text(), rest, old});
  if (!moved || !is_dir) return drop_value(moved);
  const SubtreeRange range(from);
  if (to.text().size() > old.size()) {
    const auto longest = static_cast<int64_t>(dialect_.max_path_bytes - (to.text().size() - old.size()));
    RAGFS_ASSIGN_OR_RETURN(
        const auto too_long,
        run_bulk(from,
                 fmt::format("SELECT 1 FROM files WHERE path > ? AND path < ? AND {} > ? LIMIT 1", dialect_.path_bytes),
                 {range.first, range.end, longest}));
    if (!too_long.rows.empty()) {
      return fail(ErrorCode::invalid_path, fmt::format("{}: paths below it would be too long", to.text()));
    }
  }
  moved = run_bulk(from, fmt::format("UPDATE files SET path = {} WHERE path > ? AND path < ?", dialect_.moved_path),
                   {to.text(), rest, range.first, range.end});
  return drop_value(moved);
}

}  // namespace ragfs
