#include "ragfs/cli/doctor/storage_trials.h"

#include <fmt/format.h>

#include <algorithm>
#include <array>
#include <atomic>
#include <string>
#include <vector>

#include "ragfs/base/drop_value.h"
#include "ragfs/base/parallel_loop.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/sleep.h"
#include "ragfs/fs/data_source.h"
#include "ragfs/fs/names.h"

namespace ragfs::cli {
namespace {

constexpr int kRaceRounds = 20;
constexpr size_t kMinOverwrites = 100;
constexpr size_t kWantedRaceReads = 500;
constexpr int64_t kRaceReadsTimeoutMs = 10'000;
constexpr uint64_t kRaceFileBytes = 1 << 18;  // a store that writes in place does so too quickly for a small file
constexpr int kMaxSwapAttempts = 200;
constexpr int64_t kSwapPauseMs = 10;
constexpr size_t kListingBatchFiles = 50;
constexpr size_t kPagedDirectoryFiles = 1'050;  // a page of S3 has 1,000 keys

Result<void> expect(bool holds, std::string_view problem) {
  if (holds) return {};
  return fail(ErrorCode::invalid_data, std::string(problem));
}

Result<void> expect_refusal(const Result<void>& result, ErrorCode code, std::string_view problem) {
  if (result) return expect(false, problem);
  return result.error().code == code ? Result<void>() : result;
}

// Replaces the token in the lock file, or removes the file. Returns whether it had the token `expected`.
Result<bool> swap_token(const TrialSite& site, FileSystem& client, std::string_view expected,
                        std::optional<std::string_view> replacement) {
  const Path lock = site.at(kDirectoryLock);
  for (int attempt = 1;; ++attempt) {
    Result<bool> swapped = replacement ? client.compare_and_write(site.ctx, lock, expected, *replacement)
                                       : client.compare_and_remove(site.ctx, lock, expected);
    const bool is_busy = !swapped.has_value() && swapped.error().code == ErrorCode::would_block;
    if (!is_busy || attempt == kMaxSwapAttempts) return swapped;
    sleep_until(Deadline::in_ms(kSwapPauseMs));  // FUSE releases the file lock of the previous call asynchronously
  }
}

Result<void> expect_content(const TrialSite& site, PathView file, std::string_view content) {
  RAGFS_ASSIGN_OR_RETURN(const Bytes found, site.second.read(site.ctx, file, 0, 0));
  return expect(found.view() == content, "a read did not return the contents of the last write");
}

Result<void> expect_absent(const TrialSite& site, PathView file) {
  return expect_refusal(drop_value(site.second.read(site.ctx, file, 0, 0)), ErrorCode::not_found,
                        "a file can still be read after it was removed or renamed");
}

Result<void> write_and_read(const TrialSite& site, PathView file, std::string_view content,
                            WriteFlag flag = WriteFlag::create, const VersionCondition& condition = {}) {
  RAGFS_RETURN_IF_ERROR(site.first.write(site.ctx, file, content, 0, flag, {.condition = condition}));
  return expect_content(site, file, content);
}

Result<void> try_create_and_remove(const TrialSite& site) {
  const Path file = site.at("file");
  RAGFS_RETURN_IF_ERROR(write_and_read(site, file, "one"));
  RAGFS_RETURN_IF_ERROR(site.first.remove(site.ctx, file));
  return expect_absent(site, file);
}

Result<void> try_overwrite(const TrialSite& site) {
  for (const std::string_view content : {"one", "two", "a longer text", "short", ""}) {
    RAGFS_RETURN_IF_ERROR(write_and_read(site, site.at("file"), content));
  }
  return {};
}

Result<void> try_concurrent_read(const TrialSite& site) {
  const Path file = site.at("file");
  const size_t bytes = std::min(kRaceFileBytes, site.first.traits().max_file_bytes.value_or(kRaceFileBytes));
  const std::array<std::string, 2> contents = {std::string(bytes / 2, 'a'), std::string(bytes, 'b')};
  RAGFS_RETURN_IF_ERROR(write_and_read(site, file, contents[0]));
  std::atomic<bool> has_ended{false};
  std::atomic<size_t> reads{0};
  const Deadline deadline = Deadline::in_ms(kRaceReadsTimeoutMs);
  const auto write = [&]() -> Result<void> {
    for (size_t round = 1; !has_ended; ++round) {
      // Only the reads are evidence, and a busy machine or a retry can delay them.
      const bool needs_reads = reads < kWantedRaceReads && !deadline.expired();
      if (round > kMinOverwrites && !needs_reads) break;
      RAGFS_RETURN_IF_ERROR(site.first.write(site.ctx, file, contents[round % 2], 0, WriteFlag::create));
    }
    return {};
  };
  const auto read = [&]() -> Result<void> {
    for (; !has_ended; ++reads) {
      RAGFS_ASSIGN_OR_RETURN(const FileContent found, site.second.read_file(site.ctx, file));
      RAGFS_RETURN_IF_ERROR(
          expect(std::ranges::count(contents, found.data.view()) > 0, "a read returned a partial file"));
    }
    return {};
  };
  std::array<Result<void>, 2> results;
  parallel_for("ragfs-doctor", 2, 2, [&](size_t i) {
    results[i] = i == 0 ? write() : read();
    has_ended = true;
  });
  RAGFS_RETURN_IF_ERROR(results[0]);
  return results[1];
}

Result<void> try_append(const TrialSite& site) {
  const Path file = site.at("file");
  RAGFS_RETURN_IF_ERROR(write_and_read(site, file, "one"));
  RAGFS_RETURN_IF_ERROR(site.second.write(site.ctx, file, " two", 0, WriteFlag::append));
  RAGFS_RETURN_IF_ERROR(site.first.write(site.ctx, file, " three", 0, WriteFlag::append));
  return expect_content(site, file, "one two three");
}

Result<void> try_rename(const TrialSite& site) {
  const Path source = site.at("file");
  const Path target = *Path::join(site.at("old"), "file");
  RAGFS_RETURN_IF_ERROR(site.first.mkdir(site.ctx, site.at("old"), kDefaultDirMode));
  RAGFS_RETURN_IF_ERROR(write_and_read(site, source, "moved"));
  RAGFS_RETURN_IF_ERROR(write_and_read(site, target, "replaced"));
  RAGFS_RETURN_IF_ERROR(site.first.rename(site.ctx, source, target));
  RAGFS_RETURN_IF_ERROR(expect_absent(site, source));
  RAGFS_RETURN_IF_ERROR(site.first.rename(site.ctx, site.at("old"), site.at("new")));
  RAGFS_RETURN_IF_ERROR(expect_absent(site, target));
  return expect_content(site, *Path::join(site.at("new"), "file"), "moved");
}

Result<void> try_conditions(const TrialSite& site) {
  const Path file = site.at("file");
  RAGFS_RETURN_IF_ERROR(write_and_read(site, file, "one", WriteFlag::create_new));
  RAGFS_RETURN_IF_ERROR(expect_refusal(write_and_read(site, file, "wrong", WriteFlag::create_new),
                                       ErrorCode::already_exists, "an exclusive create replaced a file"));
  RAGFS_ASSIGN_OR_RETURN(const std::string old_version, site.second.version(site.ctx, file));
  const VersionCondition if_old = VersionCondition::equals(old_version);
  RAGFS_RETURN_IF_ERROR(write_and_read(site, file, "second", WriteFlag::create, if_old));
  RAGFS_RETURN_IF_ERROR(expect_refusal(write_and_read(site, file, "wrong", WriteFlag::create, if_old),
                                       ErrorCode::stale_handle, "a write succeeded although its condition was false"));
  RAGFS_RETURN_IF_ERROR(expect_refusal(site.first.remove(site.ctx, file, if_old), ErrorCode::stale_handle,
                                       "a removal succeeded although its condition was false"));
  RAGFS_RETURN_IF_ERROR(expect_content(site, file, "second"));
  RAGFS_ASSIGN_OR_RETURN(const std::string version, site.second.version(site.ctx, file));
  RAGFS_RETURN_IF_ERROR(site.first.remove(site.ctx, file, VersionCondition::equals(version)));
  return expect_absent(site, file);
}

// Both clients ask for a lock at once. The winner renews it, and the other one adopts and releases it.
Result<void> try_lock_once(const TrialSite& site) {
  const Path lock = site.at(kDirectoryLock);
  const std::array<FileSystem*, 2> clients = {&site.first, &site.second};
  const std::array<std::string_view, 2> tokens = {"first", "second"};
  std::array<Result<void>, 2> taken;
  parallel_for("ragfs-doctor", 2, 2, [&](size_t i) {
    taken[i] = drop_value(clients[i]->write(site.ctx, lock, tokens[i], 0, WriteFlag::create_new));
  });
  const size_t winner = taken[0] ? 0 : 1;
  FileSystem& holder = *clients[winner];
  FileSystem& other = *clients[1 - winner];
  RAGFS_RETURN_IF_ERROR(taken[winner]);
  RAGFS_RETURN_IF_ERROR(expect_refusal(taken[1 - winner], ErrorCode::already_exists, "two clients got the same lock"));
  RAGFS_ASSIGN_OR_RETURN(const bool is_renewed, swap_token(site, holder, tokens[winner], "renewed"));
  RAGFS_RETURN_IF_ERROR(expect(is_renewed, "the holder could not renew its lock"));
  RAGFS_ASSIGN_OR_RETURN(const bool is_adopted, swap_token(site, other, "renewed", "adopted"));
  RAGFS_RETURN_IF_ERROR(expect(is_adopted, "another client could not adopt a lock"));
  RAGFS_ASSIGN_OR_RETURN(const bool is_stolen, swap_token(site, holder, "renewed", std::nullopt));
  RAGFS_RETURN_IF_ERROR(expect(!is_stolen, "a former holder removed a lock"));
  RAGFS_ASSIGN_OR_RETURN(const bool is_released, swap_token(site, other, "adopted", std::nullopt));
  return expect(is_released, "the holder could not release its lock");
}

Result<void> try_locks(const TrialSite& site) {
  if (site.services.check_lock_files) RAGFS_RETURN_IF_ERROR(site.services.check_lock_files());
  for (int round = 0; round < kRaceRounds; ++round) {
    if (site.ctx.should_stop()) return fail_at(ErrorCode::timeout, site.directory);
    RAGFS_RETURN_IF_ERROR(try_lock_once(site));
  }
  return {};
}

// Creates `dir` with `count` files, and adds all their paths to `created`.
Result<void> fill_directory(const TrialSite& site, const Path& dir, size_t count, std::vector<std::string>& created) {
  RAGFS_RETURN_IF_ERROR(site.first.mkdir(site.ctx, dir, kDefaultDirMode));
  created.push_back(dir.text());
  for (size_t start = 0; start < count; start += kListingBatchFiles) {
    if (site.ctx.should_stop()) return fail_at(ErrorCode::timeout, dir);
    std::vector<Path> files;
    for (size_t i = start; i < std::min(count, start + kListingBatchFiles); ++i) {
      files.push_back(*Path::join(dir, std::to_string(i)));
      created.push_back(files.back().text());
    }
    std::vector<WriteItem> items;
    for (const Path& file : files) items.emplace_back(file, "x");
    for (const Result<WriteResult>& written : site.first.write_many(site.ctx, items)) RAGFS_RETURN_IF_ERROR(written);
    site.progress.advance(items.size(), items.size());
  }
  return {};
}

Result<void> try_listing(const TrialSite& site) {
  std::vector<std::string> created;
  site.progress.set_total(kPagedDirectoryFiles + 2);
  // "a-b" comes after "a" as a name, but before it as a key.
  RAGFS_RETURN_IF_ERROR(fill_directory(site, site.at("z"), 1, created));
  RAGFS_RETURN_IF_ERROR(fill_directory(site, site.at("a"), kPagedDirectoryFiles, created));
  RAGFS_RETURN_IF_ERROR(fill_directory(site, site.at("a-b"), 1, created));
  RAGFS_ASSIGN_OR_RETURN(const auto entries, site.second.read_dir(site.ctx, site.at("a")));
  RAGFS_RETURN_IF_ERROR(expect(entries.size() == kPagedDirectoryFiles,
                               fmt::format("a listing has {} of {} files", entries.size(), kPagedDirectoryFiles)));
  RAGFS_ASSIGN_OR_RETURN(const std::vector<TreeEntry> tree, site.second.tree(site.ctx, site.directory, {}));
  return expect(
      std::ranges::is_permutation(tree, created, {}, &TreeEntry::path),
      fmt::format("the {} paths of a tree differ from the {} that were written", tree.size(), created.size()));
}

Result<void> try_large_file(const TrialSite& site) {
  const Path file = site.at("file");
  std::string content;  // never repeats, so that a misplaced part is noticed
  while (content.size() < site.large_file_bytes) content += fmt::format("{:<256}", content.size());
  content.resize(site.large_file_bytes);
  RAGFS_RETURN_IF_ERROR(site.first.write_from(site.ctx, file, source_of(content), WriteFlag::create_new));
  site.progress.advance(1, content.size());
  RAGFS_RETURN_IF_ERROR(expect_content(site, file, content));
  constexpr size_t kRangeBytes = 4'096;
  RAGFS_ASSIGN_OR_RETURN(const Bytes range, site.second.read(site.ctx, file, content.size() / 2, kRangeBytes));
  return expect(range.view() == content.substr(content.size() / 2, kRangeBytes), "a range read returned other bytes");
}

Result<void> try_names(const TrialSite& site) {
  for (const std::string_view name : {"name", "Name", "name.", "\u00e9", "e\u0301", "a:b?"}) {
    const Result<void> written = write_and_read(site, site.at(name), name, WriteFlag::create_new);
    if (written) continue;
    if (written.error().code == ErrorCode::already_exists) {
      return expect(false, fmt::format("\"{}\" is taken for a similar name", name));
    }
    return expect(false, fmt::format("\"{}\" cannot be stored: {}", name, written.error().text()));
  }
  return {};
}

constexpr StorageTrial kFirstTrial = {"create and remove", try_create_and_remove, NeededBy::all,
                                      "other clients see new and removed files at once",
                                      "writes or removals would fail or be lost; the other tests were skipped"};

constexpr StorageTrial kFurtherTrials[] = {
    {"overwrite", try_overwrite, NeededBy::all, "reads return the last write",
     "a write to an existing file can fail or lose its contents"},
    {"concurrent read", try_concurrent_read, NeededBy::mounts,
     "a reader finds the old or the new file during an overwrite",
     "a file can appear missing or damaged while it is overwritten"},
    {"append", try_append, NeededBy::mounts, "the appends of two clients are kept",
     "appended data, such as the messages of a session, can be refused or lost"},
    {"rename", try_rename, NeededBy::all, "files and directories move with their contents",
     "moves, imports and a backup's trash can fail or lose files"},
    {"conditions", try_conditions, NeededBy::all, "a true condition is accepted, and a false one changes nothing",
     "writers can be refused, or overwrite each other's changes"},
    {"locks", try_locks, NeededBy::lock_files, "a lock file has one holder, and can be renewed, adopted and released",
     "lock files can admit two writers, or leave paths locked"},
    {"paged listing", try_listing, NeededBy::all, "listings of more than 1,000 files are complete",
     "searches, moves and backups can miss files"},
    {"large file", try_large_file, NeededBy::all, "a file that is written in parts is read back unchanged",
     "large files, which need a multipart upload in S3, can be refused or damaged"},
    {"names", try_names, NeededBy::none, "similar names are different files",
     "a mount refuses such names or takes them for one file; a backup reports them as not copied"},
};

}  // namespace

const StorageTrial& first_storage_trial() { return kFirstTrial; }

std::span<const StorageTrial> further_storage_trials() { return kFurtherTrials; }

}  // namespace ragfs::cli
