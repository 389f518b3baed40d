// The `tour` command: summarizes a tree, then reads its files twice to compare a cold and a warm cache.
#include <fmt/format.h>

#include <algorithm>
#include <cmath>
#include <nlohmann/json.hpp>

#include "ragfs/backend.h"
#include "ragfs/base/sleep.h"
#include "ragfs/cli/commands/command_support.h"
#include "ragfs/cli/commands/commands.h"
#include "ragfs/cli/output/progress.h"
#include "ragfs/cli/output/text.h"
#include "ragfs/clock.h"

namespace ragfs::cli {
namespace {

struct Inventory {
  std::vector<Path> files;  // the files to read, within the limits of TourOptions
  uint64_t total_files = 0;
  uint64_t directories = 0;
  uint64_t bytes = 0;
  uint64_t max_depth = 0;
  uint64_t others = 0;  // neither file nor directory
};

struct Pass {
  uint64_t files = 0;
  uint64_t bytes = 0;
  uint64_t failed = 0;
  int64_t elapsed_ns = 0;
  uint64_t hits = 0;
  uint64_t misses = 0;
  uint64_t s3_requests = 0;
};

Inventory take_inventory(const std::vector<TreeEntry>& entries, const TourOptions& options) {
  Inventory inventory;
  uint64_t selected_bytes = 0;
  for (const TreeEntry& entry : entries) {
    inventory.max_depth = std::max<uint64_t>(inventory.max_depth, depth_of(entry.rel_path) + 1);
    if (entry.info.kind == FileKind::other) ++inventory.others;
    if (entry.info.is_dir()) ++inventory.directories;
    if (entry.info.kind != FileKind::file) continue;
    ++inventory.total_files;
    inventory.bytes += entry.info.size;
    if (inventory.files.size() >= options.max_files || selected_bytes + entry.info.size > options.max_bytes) continue;
    auto path = Path::parse(entry.path);
    if (!path) continue;
    selected_bytes += entry.info.size;
    inventory.files.push_back(std::move(*path));
  }
  return inventory;
}

// A large local tree has no hits until all of its directories are watched.
void wait_for_watchers(const Instance& instance, const Context& context) {
  const auto is_starting = [](const CacheMountReport& mount) {
    return mount.is_degraded && mount.coordination->startup == StartupPhase::adding_watches;
  };
  const Deadline deadline = Deadline::in_ms(10'000);
  while (std::ranges::any_of(instance.cache_report().mounts, is_starting)) {
    if (deadline.expired() || context.should_stop()) return;
    sleep_until(Deadline::in_ms(20));
  }
}

uint64_t count_s3_requests(const Instance& instance) {
  double requests = 0;
  for (const MountStatus& mount : instance.mounts()) {
    const std::shared_ptr<Backend> backend = mount.backend.lock();
    if (backend == nullptr) continue;
    for (const BackendMetric& metric : backend->metrics()) {
      if (metric.name == "ragfs_s3_requests_total") requests += metric.value;
    }
  }
  return static_cast<uint64_t>(requests);
}

Pass read_every_file(Session& session, Instance& instance, const Inventory& inventory, std::string_view name) {
  const CacheReport before = instance.cache_report();
  const uint64_t requests_before = count_s3_requests(instance);
  Progress progress(session.console(), fmt::format("{} pass: reading file", name), inventory.files.size());
  Pass pass;
  const Context context = session.context();
  const int64_t start_ns = Clock::system().monotonic_ns();
  for (const Path& path : inventory.files) {
    const auto data = instance.fs().read(context, path, 0, 0);
    ++pass.files;
    if (!data) ++pass.failed;
    pass.bytes += data ? data->size() : 0;
    progress.advance(1, data ? data->size() : 0);
  }
  pass.elapsed_ns = std::max<int64_t>(1, Clock::system().monotonic_ns() - start_ns);
  const CacheReport after = instance.cache_report();
  pass.hits = after.hits - before.hits;
  pass.misses = after.misses - before.misses;
  pass.s3_requests = count_s3_requests(instance) - requests_before;
  return pass;
}

double hit_rate_percent(const Pass& pass) {
  const uint64_t lookups = pass.hits + pass.misses;
  return lookups == 0 ? 0 : 100.0 * static_cast<double>(pass.hits) / static_cast<double>(lookups);
}

void print_pass(Console& console, std::string_view name, const Pass& pass) {
  const double seconds = static_cast<double>(pass.elapsed_ns) / 1e9;
  console.line(fmt::format(
      "  {:<6} {:>9}  {:>9}/file  {:>12} files/s  {:>11}/s  {:>5.1f}% hits", name, format_duration(pass.elapsed_ns),
      format_duration(pass.elapsed_ns / static_cast<int64_t>(std::max<uint64_t>(1, pass.files))),
      format_count(static_cast<uint64_t>(static_cast<double>(pass.files) / seconds)),
      format_bytes(static_cast<uint64_t>(static_cast<double>(pass.bytes) / seconds)), hit_rate_percent(pass)));
}

double speedup(const Pass& cold, const Pass& warm) {
  return static_cast<double>(cold.elapsed_ns) / static_cast<double>(warm.elapsed_ns);
}

void print_passes(Console& console, const Pass& cold, const Pass& warm) {
  if (cold.files == 0) return console.line("reading    no files, so there is nothing to compare");
  console.line(fmt::format("reading    {} sequentially, twice", format_quantity(cold.files, "file", "files")));
  print_pass(console, "cold", cold);
  print_pass(console, "warm", warm);
  console.line(fmt::format("           the warm pass was {:.1f}x as fast as the cold pass", speedup(cold, warm)));
  if (cold.s3_requests == 0) {
    return console.line("           (the cold pass read from the backend, which may use the kernel's page cache)");
  }
  // The cold pass includes the cache's own requests, so credit at most one request per file.
  const uint64_t uncached = std::min<uint64_t>(cold.s3_requests, cold.files);
  const uint64_t saved = uncached - std::min(uncached, warm.s3_requests);
  console.line(fmt::format("requests   to S3: {} cold, {} warm; the cache saved {}", format_count(cold.s3_requests),
                           format_count(warm.s3_requests), format_count(saved)));
}

Json pass_json(const Pass& pass) {
  return {{"files", pass.files},
          {"bytes", pass.bytes},
          {"failed", pass.failed},
          {"duration_ns", pass.elapsed_ns},
          {"hits", pass.hits},
          {"misses", pass.misses},
          {"s3_requests", pass.s3_requests},
          {"hit_rate_percent", json_number(hit_rate_percent(pass))}};
}

void print_inventory(Console& console, const std::string& source, const Inventory& inventory) {
  console.line(fmt::format("tree       {}: {} in {}, {}, {} deep", escape_for_terminal(source),
                           format_quantity(inventory.total_files, "file", "files"),
                           format_quantity(inventory.directories, "directory", "directories"),
                           format_bytes(inventory.bytes), format_quantity(inventory.max_depth, "level", "levels")));
  if (inventory.others > 0) {
    console.line(fmt::format("           skipped {} (links, sockets)",
                             format_quantity(inventory.others, "special file", "special files")));
  }
  if (inventory.files.size() < inventory.total_files) {
    console.line(fmt::format("           reading only {} (see --max-files and --max-bytes of `ragfs tour`)",
                             format_quantity(inventory.files.size(), "file", "files")));
  }
}

void print_next_steps(Session& session) {
  Console& console = session.console();
  const std::string ragfs = escape_for_terminal(session.command_prefix());
  console.line("\nwhat to try next");
  console.line(fmt::format("  {} ls -l /", ragfs));
  console.line(fmt::format("  {} tree -L 2 /", ragfs));
  console.line(fmt::format("  {} grep -i deadline /", ragfs));
  console.line(fmt::format("  {} shell      run many commands in one process; try `cache stats`", ragfs));
  console.line(fmt::format("  {} doctor     check the configuration, mounts and cache", ragfs));
}

void print_cache(Console& console, const CacheReport& report) {
  if (!report.configured) return console.line("cache      none");
  double dram_bytes = -1;
  for (const ProviderMetric& metric : report.provider_metrics) {
    if (metric.name == "dram_bytes" || metric.name == "bytes") dram_bytes = metric.value;
  }
  console.line(fmt::format("cache      {}, provider {}, breaker {}{}", report.on ? "on" : "off", report.provider,
                           report.state,
                           dram_bytes < 0 ? "" : ", holds " + format_bytes(static_cast<uint64_t>(dram_bytes))));
  for (const CacheMountReport& mount : report.mounts) {
    if (mount.is_non_local)
      console.line(escape_for_terminal(fmt::format("           {} is {}", mount.path, kNonLocalReason)));
    if (!mount.is_degraded) continue;
    console.line(escape_for_terminal(
        fmt::format("           every read in {} asks the backend: {}", mount.path, mount.coordination->reason)));
  }
}

// The tour shows hits, so its mounts serve content without a check, unless the user has given the setting.
void allow_hits(const GlobalOptions& options, Config& config) {
  for (size_t i = 0; i < config.mounts.size(); ++i) {
    const bool is_given = options.content_revalidate_ms.has_value() ||
                          config.places.contains(fmt::format("storage.agfs.mounts[{}].content_revalidate_ms", i));
    if (!is_given && config.mounts[i].checks_content()) config.mounts[i].content_revalidate_ms = kDefaultRevalidateMs;
  }
}

void print_content_setting(Console& console, const Config& config) {
  for (const MountConfig& mount : config.mounts) {
    if (!mount.supports_exclusive() || mount.is_exclusive()) continue;
    console.line(escape_for_terminal(
        fmt::format("           {} has content_revalidate_ms {}; with the default, 0, each read asks the storage",
                    mount.path, mount.content_revalidate_ms)));
  }
}

}  // namespace

ExitCode run_tour(Session& session, const TourOptions& options) {
  session.set_long_running();  // cache as a server does, which includes creating a missing epoch record
  const Result<Instance*> opened = session.instance([&](Config& config) { allow_hits(session.options(), config); });
  if (!opened) return session.console().report("tour", opened.error());
  return with_instance(session, "tour", [&](Instance& instance, const Context& context) {
    Console& console = session.console();
    TreeOptions tree_options;
    tree_options.show_hidden = true;
    tree_options.on_unreadable = [&](PathView dir) {
      console.warn("tour", fmt::format("{}: skipped: permission denied", dir.text()));
    };
    const auto entries = instance.fs().tree(context, PathView(), tree_options);
    if (!entries) return report_path_error(session, "tour", PathView(), entries.error());
    const Inventory inventory = take_inventory(*entries, options);
    if (!console.json()) print_inventory(console, session.source(), inventory);
    wait_for_watchers(instance, context);
    const Pass cold = read_every_file(session, instance, inventory, "cold");
    const Pass warm = read_every_file(session, instance, inventory, "warm");
    if (console.json()) {
      Json json = json_with_name("source", session.source());
      json["files"] = inventory.total_files;
      json["directories"] = inventory.directories;
      json["bytes"] = inventory.bytes;
      json["cold"] = pass_json(cold);
      json["warm"] = pass_json(warm);
      json["speedup"] = json_number(speedup(cold, warm));
      console.print_json(std::move(json));
    } else {
      print_passes(console, cold, warm);
      print_cache(console, instance.cache_report());
      print_content_setting(console, instance.config());
      print_next_steps(session);
    }
    const uint64_t failed = std::max(cold.failed, warm.failed);
    if (failed == 0) return ExitCode::ok;
    console.warn("tour", fmt::format("{} could not be read", format_quantity(failed, "file", "files")));
    return failed < cold.files ? ExitCode::ok : ExitCode::io;  // one private file must not stop ./run
  });
}

}  // namespace ragfs::cli
