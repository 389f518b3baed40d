// Methods of RAGFSBindingClient for mounts, health, statistics and cache control.
#include <fmt/format.h>
#include <fmt/ranges.h>

#include <algorithm>
#include <array>
#include <map>
#include <nlohmann/json.hpp>
#include <utility>

#include "python/bind.h"
#include "ragfs/base/features.h"
#include "ragfs/base/terminal_text.h"
#include "ragfs/fs/stats_file_system.h"
#include "ragfs/mirror/mirror.h"

namespace ragfs::python {
namespace {

using py::arg;

void announce(const std::string& line) {
  call_python(import_module("ragfs_python._host").attr("announce"), escape_controls(line));
}

// An operation and its name in upstream's statistics.
struct ReportedOperation {
  const char* name;
  Operation operation;
};
constexpr ReportedOperation kReportedOperations[] = {
    {"create", Operation::create},     {"mkdir", Operation::mkdir},
    {"remove", Operation::remove},     {"remove_all", Operation::remove_all},
    {"read", Operation::read},         {"write", Operation::write},
    {"read_dir", Operation::read_dir}, {"stat", Operation::stat},
    {"rename", Operation::rename},     {"chmod", Operation::chmod},
    {"truncate", Operation::truncate}, {"exists", Operation::exists},
    {"grep", Operation::grep},         {"ensure_parent_dirs", Operation::ensure_parent_dirs},
    {"tree_dir", Operation::tree},     {"glob_dir", Operation::glob},
};

constexpr uint64_t kNsPerUs = 1'000;

// Returns the upper bounds of upstream's histogram buckets, in nanoseconds. Version 0.5.3 has extended them.
std::vector<uint64_t> bucket_bounds_ns(bool is_extended) {
  constexpr uint64_t kFirstNs = 100'000;
  constexpr uint64_t kLastNs = 10'000'000'000;
  constexpr uint64_t kLastExtendedNs = 5'000'000'000'000'000;
  std::vector<uint64_t> bounds;
  for (uint64_t power = kFirstNs; power <= kLastExtendedNs; power *= 10) {
    for (const uint64_t factor : {1U, 2U, 5U}) {
      if (is_extended || (factor != 2 && factor * power <= kLastNs)) bounds.push_back(factor * power);
    }
  }
  return bounds;
}

void add_snapshot(OperationSnapshot& sum, const OperationSnapshot& other) {
  sum.count += other.count;
  sum.errors += other.errors;
  sum.timed += other.timed;
  sum.total_ns += other.total_ns;
  sum.min_ns = std::min(sum.min_ns, other.min_ns);
  sum.max_ns = std::max(sum.max_ns, other.max_ns);
  for (size_t i = 0; i < kLatencyBuckets; ++i) sum.buckets[i] += other.buckets[i];
}

// Upstream counts a replace as a rename.
OperationSnapshot snapshot_of(const MountOperations& stats, Operation operation) {
  OperationSnapshot sum = stats.operations[static_cast<size_t>(operation)];
  if (operation == Operation::rename) add_snapshot(sum, stats.operations[static_cast<size_t>(Operation::replace)]);
  return sum;
}

py::dict stats_dict(const MountOperations& stats) {
  const py::str count_key("count");
  const py::str total_key("total_time_us");
  const py::str min_key("min_time_us");
  const py::str max_key("max_time_us");
  const py::str average_key("avg_time_us");
  py::dict operations;
  for (const ReportedOperation& reported : kReportedOperations) {
    const OperationSnapshot sum = snapshot_of(stats, reported.operation);
    py::dict item;
    item[count_key] = sum.count;
    item[total_key] = sum.total_ns / kNsPerUs;
    // Upstream gives UINT64_MAX only for an operation that was never called, which OpenViking does not display. Our
    // batches and most cache hits are counted but not timed, so an operation with calls may have no minimum yet.
    item[min_key] = sum.count == 0 ? UINT64_MAX : std::min(sum.min_ns, sum.max_ns) / kNsPerUs;
    item[max_key] = sum.max_ns / kNsPerUs;
    item[average_key] =
        sum.count == 0 ? 0.0 : static_cast<double>(sum.total_ns) / static_cast<double>(kNsPerUs * sum.count);
    operations[reported.name] = item;
  }
  py::dict inner;
  inner["operations"] = operations;
  py::dict out;
  out["path"] = stats.path;
  out["plugin"] = stats.type;
  out["stats"] = inner;
  return out;
}

py::object get_stats(BoundClient& self, py::handle path) {
  const auto path_text = optional_text(path, "path");
  const auto all = value_or_throw(self.client->mounts().stats(path_text));
  if (path_text) return stats_dict(all.front());
  py::list mounts;
  for (const MountOperations& stats : all) mounts.append(stats_dict(stats));
  py::dict out;
  out["mounts"] = mounts;
  return out;
}

// Builds the result of metrics() in upstream's format. A value times its "scale" is in the unit of the metric's name.
class MetricList {
 public:
  explicit MetricList(std::vector<uint64_t> bounds_ns) : bounds_ns_(std::move(bounds_ns)) {}

  void counter(const std::string& name, const py::dict& labels, uint64_t number, double scale = 1.0) {
    py::dict item = new_metric(name, labels, "counter");
    item["value"] = number;
    item["scale"] = scale;
    list_.append(item);
  }
  void gauge(const std::string& name, double number, const py::dict& labels = py::dict()) {
    py::dict item = new_metric(name, labels, "gauge");
    item["value"] = number;
    list_.append(item);
  }
  // The histogram covers only the calls that were timed; the counters cover all calls.
  void histogram(const std::string& name, const py::dict& labels, const OperationSnapshot& sum) {
    std::vector<uint64_t> counts(bounds_ns_.size() + 1);
    uint64_t total = 0;
    // Our bounds are powers of two. Each bucket goes to the first upstream bucket whose bound is not below its own.
    for (size_t i = 0; i < kLatencyBuckets; ++i) {
      const auto bound = std::ranges::lower_bound(bounds_ns_, latency_bucket_bound_ns(i));
      counts[static_cast<size_t>(bound - bounds_ns_.begin())] += sum.buckets[i];
      total += sum.buckets[i];
    }
    py::dict item = new_metric(name, labels, "histogram");
    item["bucket_bounds"] = bounds_ns_;
    item["bucket_counts"] = counts;
    item["count"] = total;
    item["sum"] = sum.total_ns;
    item["scale"] = 1e-9;
    list_.append(item);
  }
  py::list take() { return std::move(list_); }

 private:
  static py::dict new_metric(const std::string& name, const py::dict& labels, const char* type) {
    py::dict item;
    item["name"] = name;
    item["labels"] = labels;
    item["type"] = type;
    return item;
  }
  const std::vector<uint64_t> bounds_ns_;
  py::list list_;
};

py::dict labels(std::initializer_list<std::pair<const char*, std::string>> pairs) {
  py::dict out;
  for (const auto& [key, text] : pairs) out[key] = text;
  return out;
}

// Sums the mounts of each plugin, because upstream reports one series per plugin.
std::vector<MountOperations> by_plugin(std::vector<MountOperations> mounts) {
  std::vector<MountOperations> sums;
  for (MountOperations& mount : mounts) {
    const auto same = std::ranges::find(sums, mount.type, &MountOperations::type);
    if (same == sums.end()) {
      sums.push_back(std::move(mount));
      continue;
    }
    for (size_t i = 0; i < same->operations.size(); ++i) add_snapshot(same->operations[i], mount.operations[i]);
  }
  return sums;
}

// Returns upstream's name for the error that we raise for `code` (client_error.cc).
std::string_view upstream_kind_name(ErrorCode code) {
  switch (code) {
    case ErrorCode::read_only: return kind_name(ErrorCode::permission_denied);
    case ErrorCode::full:
    case ErrorCode::too_large: return kind_name(ErrorCode::io);
    case ErrorCode::unavailable: return kind_name(ErrorCode::network);
    case ErrorCode::lock_conflict: return "path_lock";
    case ErrorCode::not_supported: return kind_name(code);
    default: return kind_name(std::min(code, ErrorCode::internal));  // upstream has all codes up to that one
  }
}

// As in upstream, a series exists only after its first error, and a lookup of a missing path counts as `not_found`.
void error_metrics(const Instance& instance, MetricList& out) {
  std::map<std::array<std::string, 3>, uint64_t> totals;  // by plugin, operation and kind
  for (const MountStatus& status : instance.mounts()) {
    const Result<Mount> mount = instance.table().mount_of(PathView::from_normal(status.path));
    if (!mount || mount->counted == nullptr) continue;
    for (const ReportedOperation& reported : kReportedOperations) {
      for (size_t i = 0; i < kErrorCodeCount; ++i) {
        const auto code = static_cast<ErrorCode>(i);
        uint64_t count = mount->counted->errors(reported.operation, code);
        if (reported.operation == Operation::rename) count += mount->counted->errors(Operation::replace, code);
        if (count > 0) totals[{status.type, reported.name, std::string(upstream_kind_name(code))}] += count;
      }
    }
  }
  for (const auto& [key, count] : totals) {
    out.counter("ragfs_operation_errors_total",
                labels({{"error_kind", key[2]}, {"operation", key[1]}, {"plugin", key[0]}}), count);
  }
}

void cache_metrics(const CacheReport& report, MetricList& out) {
  const auto count = [&](std::string_view name) -> uint64_t {
    for (const auto& [key, value] : report.counters) {
      if (key == name) return value;
    }
    return 0;
  };
  out.counter("ragfs_cache_requests_total", labels({{"kind", "file"}, {"result", "hit"}}), count("file_hit"));
  out.counter("ragfs_cache_requests_total", labels({{"kind", "file"}, {"result", "miss"}}), count("file_miss"));
  out.counter("ragfs_cache_requests_total", labels({{"kind", "directory"}, {"result", "hit"}}), count("directory_hit"));
  out.counter("ragfs_cache_requests_total", labels({{"kind", "directory"}, {"result", "miss"}}),
              count("directory_miss"));
  out.counter("ragfs_cache_bytes_total", labels({{"source", "cache"}}), count("bytes_from_cache"));
  out.counter("ragfs_cache_bytes_total", labels({{"source", "backend"}}), count("bytes_from_backend"));
  out.counter("ragfs_cache_policy_bypasses_total", py::dict(), count("bypass"));
}

// OpenViking rejects all metrics if one has the label `mount`. The series are distinct without it, because only /local
// can have backups.
void backup_metrics(const BackupStatus& status, MetricList& out) {
  for (const auto& [name, value] : metrics_of(status)) {
    const py::dict series = labels({{"backend", status.name}});
    if (name.ends_with("_total")) {
      out.counter(name, series, static_cast<uint64_t>(value));
    } else {
      out.gauge(name, value, series);
    }
  }
}

py::object metrics(BoundClient& self) {
  const std::vector<int>& release = self.client->options().openviking_release;
  const bool is_from_0_5_3 = release >= std::vector{0, 5, 3};
  MetricList out(bucket_bounds_ns(is_from_0_5_3));
  const LockReport locks = self.client->locks().manager().report();
  out.gauge("lock_active", static_cast<double>(locks.active));
  out.counter("lock_conflicts_total", py::dict(), locks.conflicts_total);
  out.counter("lock_descendant_scan_duration_seconds_total", py::dict(), locks.descendant_scans.sum_ns, 1e-9);
  out.counter("lock_descendant_scans_total", py::dict(), locks.descendant_scans.count);
  if (is_from_0_5_3 && locks.descendant_scans.count > 0) {
    out.histogram("lock_descendant_scan_duration_seconds", py::dict(),
                  {.total_ns = locks.descendant_scans.sum_ns, .buckets = locks.descendant_scans.buckets});
  }
  out.gauge("lock_stale", 0.0);  // not measured; reported because upstream has this series
  out.counter("lock_stale_leases_released_total", py::dict(), locks.stale_removed);
  out.gauge("lock_waiting", static_cast<double>(self.client->instance().locks().waits().waiting));
  std::vector<MountOperations> mounts = value_or_throw(self.client->mounts().stats(std::nullopt));
  for (MountOperations& mount : mounts) {
    for (OperationSnapshot& operation : mount.operations) {
      // Like its buckets, the sum of a histogram covers only the timed calls.
      if (operation.timed < operation.count) operation.total_ns = operation.avg_ns * operation.timed;
    }
  }
  for (const MountOperations& stats : by_plugin(std::move(mounts))) {
    for (const ReportedOperation& reported : kReportedOperations) {
      const OperationSnapshot sum = snapshot_of(stats, reported.operation);
      out.histogram("ragfs_operation_duration_seconds", labels({{"operation", reported.name}, {"plugin", stats.type}}),
                    sum);
      for (const char* status : {"success", "error"}) {
        out.counter("ragfs_operation_results_total",
                    labels({{"operation", reported.name}, {"plugin", stats.type}, {"status", status}}),
                    *status == 'e' ? sum.errors : sum.count - std::min(sum.errors, sum.count));
      }
    }
  }
  if (release >= std::vector{0, 5, 4}) error_metrics(self.client->instance(), out);
  const CacheReport cache = self.client->instance().cache_report();
  if (cache.configured) cache_metrics(cache, out);
  for (const auto& mirror : self.client->instance().mirrors()) backup_metrics(mirror->status(), out);
  return out.take();
}

py::object cache_stats(BoundClient& self) {
  const CacheReport report = without_gil([&] { return self.client->instance().cache_report(); });
  py::dict coordination;
  for (const CacheMountReport& mount : report.mounts) {
    if (!mount.coordination) continue;
    const CoordinationStatus& status = *mount.coordination;
    py::dict floor_rises;
    for (size_t cause = 0; cause < kFloorCauseNames.size(); ++cause) {
      floor_rises[text_object(kFloorCauseNames[cause])] = status.floor_rises[cause];
    }
    coordination[text_object(mount.path)] =
        py::dict(arg("mode") = mode_name(status.mode), arg("reason") = text_object(status.reason),
                 arg("epoch_changes") = status.epoch_changes, arg("gaps") = status.gaps, arg("polls") = status.polls,
                 arg("record_reads") = status.record_reads, arg("exclusive") = mount.is_exclusive,
                 arg("floor_rises") = floor_rises);
  }
  py::dict counters;
  for (const auto& [name, count] : report.counters) counters[name.c_str()] = count;
  py::dict provider;
  for (const ProviderMetric& metric : report.provider_metrics) provider[metric.full_name().c_str()] = metric.value;
  py::dict out;
  out["configured"] = report.configured;
  out["on"] = report.on;
  out["provider"] = report.provider;
  out["state"] = report.state;
  out["availability"] = without_gil([&] { return self.client->instance().health().report().availability_of(report); });
  out["coordination"] = coordination;
  out["hits"] = report.hits;
  out["misses"] = report.misses;
  out["counters"] = counters;
  out["provider_metrics"] = provider;
  return out;
}

py::object health(BoundClient& self) {
  const HealthReport report =
      without_gil([&] { return self.client->instance().health().check_now(Deadline::never()); });
  py::dict out;
  if (report.is_healthy()) {
    out["status"] = "healthy";
  } else {
    out["status"] = report.can_serve() ? "degraded" : "unhealthy";
    out["problems"] = text_object(fmt::format("{}", fmt::join(report.problems(), "\n")));
  }
  return out;
}

py::list plugin_names() {
  py::list out;
  for (const char* name : {"memfs", "kvfs", "queuefs", "sqlfs", "localfs", "serverinfofs"}) out.append(name);
  if (feature::kS3.built) out.append("s3fs");
  return out;
}

void bind_unsupported(ClientClass& type) {
  const auto unsupported = [&](const char* name, const char* argument, const char* text) {
    type.def(
        name, [text](BoundClient&, py::handle) -> py::object { throw_error({"RuntimeError", text}); }, arg(argument));
  };
  unsupported("load_plugin", "library_path", "External plugin loading not supported in ragfs-python binding");
  unsupported("unload_plugin", "library_path", "External plugin unloading not supported in ragfs-python binding");
  type.def(
      "digest",
      [](BoundClient&, py::handle path, py::handle) -> py::object {
        (void)text_of(path, "path");
        throw_error({"RuntimeError", "digest not yet implemented in ragfs-python"});
      },
      arg("path"), arg("algorithm") = "xxh3");
}

void bind_mount_calls(ClientClass& type) {
  type.def(
      "mount",
      [](BoundClient& self, py::handle fstype, py::handle path, py::handle config) {
        const std::string name(text_of(fstype, "fstype"));
        const std::string path_text(text_of(path, "path"));
        const nlohmann::json parameters = parameters_of(config);
        const auto lines = value_or_throw_verbatim(
            without_gil([&] { return self.client->mounts().mount(name, path_text, parameters); }));
        for (const std::string& line : lines) announce(line);
        return message_dict(fmt::format("mounted {} at {}", name, path_text));
      },
      arg("fstype"), arg("path"), arg("config") = py::none());
  type.def(
      "unmount",
      [](BoundClient& self, py::handle path) {
        const std::string path_text(text_of(path, "path"));
        value_or_throw(without_gil([&] { return self.client->mounts().unmount(path_text); }));
        return message_dict(fmt::format("unmounted {}", path_text));
      },
      arg("path"));
  type.def("mounts", [](BoundClient& self) {
    py::list out;
    for (const auto& [path, plugin] : self.client->mounts().list()) {
      py::dict item;
      item["path"] = path;
      item["fstype"] = plugin;
      out.append(item);
    }
    return out;
  });
}

}  // namespace

void bind_mounts(ClientClass& type) {
  bind_mount_calls(type);
  type.def("health", health);
  type.def("get_capabilities", [](BoundClient&) {
    py::dict out;
    out["version"] = "ragfs-python";
    out["features"] = plugin_names();
    return out;
  });
  type.def("list_plugins", [](BoundClient&) { return plugin_names(); });
  type.def("get_plugins_info", [](BoundClient&) { return plugin_names(); });
  type.def("get_stats", get_stats, arg("path") = py::none());
  type.def("metrics", metrics);
  type.def("cache_stats", cache_stats);
  type.def(
      "cache_invalidate",
      [](BoundClient& self, py::handle path) {
        const std::string path_text(text_of(path, "path"));
        value_or_throw(without_gil([&] { return self.client->mounts().invalidate(path_text); }));
      },
      arg("path") = "/");
  type.def("close", [](BoundClient& self) { without_gil([&] { self.client->close(); }); });
  bind_unsupported(type);
}

}  // namespace ragfs::python
