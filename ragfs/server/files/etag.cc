#include "ragfs/server/files/etag.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/server/routes/reply.h"

namespace ragfs::server {
namespace {

constexpr int64_t kTimestampTickNs = 20'000'000;  // Linux advances file times at least every 10 ms

// Appends the members of one header line to `tags`. Returns false if the line is malformed.
bool parse_tag_list(std::string_view text, std::vector<std::string>& tags) {
  const auto skip = [&](std::string_view set) {
    text.remove_prefix(std::min(text.size(), text.find_first_not_of(set)));
  };
  for (skip(", \t"); !text.empty(); skip(", \t")) {
    size_t length = 1;
    if (!text.starts_with('*')) {
      const size_t open = text.starts_with("W/") ? 2 : 0;
      const size_t close = text.find_first_of("\" \t", open + 1);
      if (close == std::string_view::npos || text[open] != '"' || text[close] != '"') return false;
      length = close + 1;
    }
    tags.emplace_back(text.substr(0, length));
    text.remove_prefix(length);
    skip(" \t");
    if (!text.empty() && !text.starts_with(',')) return false;
  }
  return true;
}

}  // namespace

std::string version_etag(const FileMeta& meta) {
  const Hash128 hash = hash128(meta.version.empty() ? fmt::format("{} {}", meta.size, meta.mtime_ns) : meta.version);
  return fmt::format("\"v{:016x}{:016x}\"", hash.high, hash.low);
}

std::string content_etag(std::string_view content) {
  const Hash128 hash = hash128(content);
  return fmt::format("\"{:016x}{:016x}\"", hash.high, hash.low);
}

Result<TaggedFile> read_tagged(FileSystem& fs, const Context& ctx, PathView path) {
  auto info = fs.stat(ctx, path);
  RAGFS_RETURN_IF_ERROR(info);
  if (!info->is_dir() && info->size <= kMaxHashedBytes) {
    RAGFS_ASSIGN_OR_RETURN(auto content, fs.read(ctx, path, 0, 0));
    info->size = content.size();
    if (info->size <= kMaxHashedBytes) return TaggedFile{*std::move(info), content_etag(content.view()), content};
  }
  if (info->is_dir()) return TaggedFile{*std::move(info), "", std::nullopt};
  const std::string version = fs.version(ctx, path).value_or(std::string());
  Context stat_ctx = ctx;
  if (version.empty()) stat_ctx.bypass.cache = true;  // cached attributes could predate an external edit
  // Read the size again, after the version. If the file grew after the first stat(), the old size would truncate the
  // response, and the client would cache that truncated content under the current tag.
  info = fs.stat(stat_ctx, path);
  RAGFS_RETURN_IF_ERROR(info);
  // File times advance in ticks, so a second write in the same tick can leave the version unchanged. If the file was
  // just modified, sleep until that tick has ended. Any write after this function returns then changes the tag, so the
  // caller can detect it by comparing tags.
  const int64_t age_ns = Clock::system().wall_ns() - std::max<int64_t>(info->mtime_ns, 0);
  if (age_ns >= 0 && age_ns < kTimestampTickNs) sleep_until(Deadline::in_ns(kTimestampTickNs - age_ns));
  const FileMeta meta{.size = info->size, .mtime_ns = info->mtime_ns, .version = version};
  return TaggedFile{*std::move(info), version_etag(meta), std::nullopt, meta};
}

Result<Preconditions> Preconditions::parse(const HttpRequest& request) {
  Preconditions conditions;
  for (const auto& [name, value] : request.headers) {
    if (name != "if-match" && name != "if-none-match") continue;
    std::optional<Tags>& tags = name == "if-match" ? conditions.if_match_ : conditions.if_none_match_;
    if (!tags) tags.emplace();
    const bool valid = parse_tag_list(value, *tags) && !tags->empty();
    if (!valid || (tags->size() > 1 && std::ranges::count(*tags, "*") > 0)) {
      return fail(ErrorCode::invalid_argument, name + " must be * or a list of entity tags in double quotes");
    }
  }
  return conditions;
}

Preconditions::Outcome Preconditions::evaluate(const std::string* etag) const {
  const auto matches = [&](const Tags& tags, bool weak_comparison) {
    return etag != nullptr && std::ranges::any_of(tags, [&](std::string_view tag) {
             if (weak_comparison && tag.starts_with("W/")) tag.remove_prefix(2);
             return tag == "*" || tag == *etag;
           });
  };
  if (if_match_ && !matches(*if_match_, false)) return Outcome::if_match_failed;
  if (if_none_match_ && matches(*if_none_match_, true)) return Outcome::if_none_match_failed;
  return Outcome::passed;
}

HttpResponse precondition_failed(PathView path) {
  return error_reply(412, "precondition_failed",
                     fmt::format("{}: If-Match or If-None-Match is not satisfied; nothing was done", path.text()));
}

}  // namespace ragfs::server
