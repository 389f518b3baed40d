// The engine plugin for openYuanrong DataSystem, using the KVClient of its C++ SDK.
//
// A worker is a DataSystem server process, which holds values in its memory. All keys use the write mode
// NONE_L2_CACHE_EVICT, which lets a full worker evict them. The mode is not configurable: a key keeps the mode that it
// was created with, and keys that cannot be evicted would make a full worker fail writes.
//
// Calls ignore their `timeout_ms` argument; they are bounded by the SDK's request_timeout_ms.
// include/ragfs/ragfs_engine_v1.h specifies the functions of kTable.
#include <dlfcn.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstdlib>
#include <limits>
#include <map>
#include <memory>
#include <utility>

#include "plugins/support/options.h"
#include "plugins/yuanrong/failover_client.h"
#include "plugins/yuanrong/sdk.h"
#include "plugins/yuanrong/status.h"
#include "plugins/yuanrong/version.h"

struct ragfs_engine_v1_handle {
  std::shared_ptr<ragfs::yuanrong::FailoverClient> connection;
};

namespace ragfs::yuanrong {
namespace {

using datasystem::Status;
using datasystem::StringView;
using engine_plugin::copy_string;
using engine_plugin::Options;
using Handle = ragfs_engine_v1_handle;
using Item = ragfs_engine_v1_item;

constexpr uint32_t kMaxBatchKeys = 64;            // recommended by the SDK's manual
constexpr uint64_t kMaxValueBytes = 64ULL << 20;  // the worker's memory is the real limit
// The SDK's limit. Later SDKs still declare MSetTx(), but fail every call of it.
constexpr uint32_t kMaxTransactionKeys = RAGFS_YUANRONG_HAS_COORDINATOR ? 0 : 8;

thread_local std::string last_failure;

int32_t record_status(const Status& status) {
  if (!status.IsOk() && status.GetCode() != datasystem::K_NOT_FOUND) last_failure = status.ToString();
  return status_of(status.GetCode());
}
void set_results(Item* items, size_t count, const Status& status) {
  const int32_t mapped = record_status(status);
  for (size_t i = 0; i < count; ++i) {
    items[i].status = mapped;
    items[i].engine_code = static_cast<int32_t>(status.GetCode());
  }
}
std::string key_of(const Item& item) { return {item.key, item.key_size}; }
StringView value_of(const Item& item) { return {static_cast<const char*>(item.data), item.size}; }
std::vector<std::string> keys_of(const Item* items, size_t count) {
  std::vector<std::string> keys;
  keys.reserve(count);
  for (size_t i = 0; i < count; ++i) keys.push_back(key_of(items[i]));
  return keys;
}

// Rounds up to whole seconds. RAGFS checks the exact expiry time when it reads the value.
uint32_t ttl_seconds_of(const Item& item) {
  if (item.ttl_ms <= 0) return 0;
  return static_cast<uint32_t>(std::min<int64_t>((item.ttl_ms + 999) / 1000, std::numeric_limits<uint32_t>::max()));
}

datasystem::MSetParam param_of(uint32_t ttl_seconds, datasystem::ExistenceOpt existence) {
  datasystem::MSetParam param{};
  param.writeMode = datasystem::WriteMode::NONE_L2_CACHE_EVICT;
  param.ttlSecond = ttl_seconds;
  param.existence = existence;
  return param;
}

// Parses "HOST:PORT,HOST:PORT". Reports an invalid address to `options`.
std::vector<WorkerAddress> parse_addresses(const std::string& text, Options& options) {
  std::vector<WorkerAddress> out;
  for (size_t from = 0; from < text.size();) {
    const size_t end = std::min(text.find(',', from), text.size());
    const std::string address = text.substr(from, end - from);
    const size_t colon = address.rfind(':');
    const int port = colon == std::string::npos ? 0 : std::atoi(address.c_str() + colon + 1);
    if (colon == 0 || port < 1 || port > 65'535) {
      options.reject("workers: " + address + " is invalid; expected HOST:PORT");
      return {};
    }
    out.push_back({address.substr(0, colon), port});
    from = end + 1;
  }
  return out;
}

// The SDK reads these variables when its first client is created. Existing values are kept.
void configure_sdk_logging(const std::string& log_dir) {
  if (!log_dir.empty()) ::setenv("DATASYSTEM_CLIENT_LOG_DIR", log_dir.c_str(), 0);
  ::setenv("DATASYSTEM_MIN_LOG_LEVEL", "2", 0);  // errors and fatal errors only
  ::setenv("DATASYSTEM_LOG_MONITOR_ENABLE", "false", 0);
}

// `address` is that of the server at which the workers register.
auto make_discovery(const std::string& address, const std::string& cluster) {
#if RAGFS_YUANRONG_HAS_COORDINATOR
  datasystem::CoordinatorServiceDiscoveryOptions options;
  options.serviceAddress = address;
  options.clusterName = cluster;
  return std::make_shared<datasystem::CoordinatorServiceDiscovery>(options);
#else
  datasystem::ServiceDiscoveryOptions options;
  options.etcdAddress = address;
  options.clusterName = cluster;
  return std::make_shared<datasystem::ServiceDiscovery>(options);
#endif
}

// The SDK cannot tell a registry of the other generation from one that is down.
std::string discovery_failure(const std::string& address, const Status& status) {
  return "no worker was found through " + address +
         "; etcd_address must name etcd with the SDK 0.8.1, and a coordinator with 0.10.1, and this SDK "
         "is " RAGFS_YUANRONG_VERSION ": " +
         status.ToString();
}

int32_t create(const ragfs_engine_v1_option* raw, size_t count, Handle** out, char* error, size_t error_size) {
  *out = nullptr;
  Options options(raw, count);
  datasystem::ConnectOptions connect;
  std::vector<WorkerAddress> addresses = parse_addresses(options.text("workers"), options);
  connect.connectTimeoutMs = static_cast<int32_t>(options.number("connect_timeout_ms", 5'000, 500, 60'000));
  connect.requestTimeoutMs = static_cast<int32_t>(options.number("request_timeout_ms", 1'000, 1, 60'000));
  connect.token = options.text("token");
  connect.accessKey = options.text("access_key");
  connect.secretKey = options.text("secret_key");
  connect.tenantId = options.text("tenant_id");
  [[maybe_unused]] const bool cross_node = options.flag("cross_node");
#if !RAGFS_YUANRONG_HAS_COORDINATOR  // later SDKs have no such option, and choose the route themselves
  connect.enableCrossNodeConnection = cross_node;
#endif
  const std::string etcd = options.text("etcd_address");
  const std::string cluster = options.text("cluster_name");
  configure_sdk_logging(options.text("log_dir"));
  if (addresses.empty() && etcd.empty()) options.reject("workers: required unless etcd_address is set");
  if (const std::string first_error = options.first_error(); !first_error.empty()) {
    copy_string(first_error, error, error_size);
    return RAGFS_ENGINE_INVALID_ARGUMENT;
  }
  if (!etcd.empty()) {
    connect.serviceDiscovery = make_discovery(etcd, cluster);
    if (const Status found = connect.serviceDiscovery->Init(); !found.IsOk()) {
      copy_string(discovery_failure(etcd, found), error, error_size);
      return RAGFS_ENGINE_UNAVAILABLE;
    }
    addresses.clear();  // FailoverClient uses service discovery only if it has no addresses
  }
  auto connection = std::make_shared<FailoverClient>(connect, std::move(addresses));
  if (const Status done = connection->connect(); !done.IsOk()) {
    if (const std::string mismatch = connection->mismatch(); !mismatch.empty()) {
      copy_string(mismatch, error, error_size);
      return RAGFS_ENGINE_UNAVAILABLE;  // the worker may be the next to be upgraded
    }
    copy_string(etcd.empty() ? "the worker cannot be reached: " + done.ToString() : discovery_failure(etcd, done),
                error, error_size);
    const bool permanent =
        done.GetCode() == datasystem::K_INVALID || done.GetCode() == datasystem::K_CLIENT_WORKER_VERSION_MISMATCH;
    return permanent ? RAGFS_ENGINE_INVALID_ARGUMENT : RAGFS_ENGINE_UNAVAILABLE;
  }
  *out = std::make_unique<Handle>(Handle{std::move(connection)}).release();
  return RAGFS_ENGINE_OK;
}

void destroy(Handle* handle) {
  const std::unique_ptr<Handle> owned(handle);
  owned->connection->shut_down();
}

void abilities(Handle*, ragfs_engine_v1_abilities* out) {
  ragfs_engine_v1_abilities reported{};
  reported.struct_size = out->struct_size;
  reported.native_ttl = 1;
  reported.atomic_put = kMaxTransactionKeys;
  reported.outlives_process = 1;
  reported.max_batch_keys = kMaxBatchKeys;
  reported.max_value_bytes = kMaxValueBytes;
  std::memcpy(out, &reported, std::min<size_t>(out->struct_size, sizeof reported));
}

void get_many(Handle* handle, Item* items, size_t count, int64_t) {
  last_failure.clear();
  std::vector<datasystem::Optional<datasystem::ReadOnlyBuffer>> values;
  const Status got = handle->connection->client()->Get(keys_of(items, count), values);
  set_results(items, count, got);
  if (!got.IsOk() || values.size() != count) return;
  for (size_t i = 0; i < count; ++i) {
    if (!values[i]) {
      items[i].status = RAGFS_ENGINE_MISS;
      continue;
    }
    items[i].size = static_cast<uint64_t>(values[i]->GetSize());
    if (items[i].size > items[i].capacity) {
      items[i].status = RAGFS_ENGINE_TOO_SMALL;
    } else {
      std::memcpy(items[i].data, values[i]->ImmutableData(), items[i].size);
    }
  }
}

// MSet takes one TTL for all keys.
void put_with_same_ttl(datasystem::KVClient& client, const std::vector<Item*>& items, uint32_t ttl_seconds) {
  std::vector<std::string> keys;
  std::vector<StringView> values;
  for (const Item* item : items) {
    keys.push_back(key_of(*item));
    values.push_back(value_of(*item));
  }
  std::vector<std::string> failed_keys;
  const auto param = param_of(ttl_seconds, datasystem::ExistenceOpt::NONE);
  const Status done = client.MSet(keys, values, failed_keys, param);
  for (size_t i = 0; i < items.size(); ++i) {
    set_results(items[i], 1, done);
    if (!done.IsOk() || std::find(failed_keys.begin(), failed_keys.end(), keys[i]) == failed_keys.end()) continue;
    items[i]->status = RAGFS_ENGINE_INTERNAL;  // the SDK does not say why
    last_failure = "a value in the batch was not stored";
  }
}

void put_many(Handle* handle, Item* items, size_t count, int64_t) {
  last_failure.clear();
  const auto client = handle->connection->client();
  if (count == 1) {
    datasystem::SetParam param;
    param.writeMode = datasystem::WriteMode::NONE_L2_CACHE_EVICT;
    param.ttlSecond = ttl_seconds_of(items[0]);
    set_results(items, 1, client->Set(key_of(items[0]), value_of(items[0]), param));
    return;
  }
  std::map<uint32_t, std::vector<Item*>> by_ttl;
  for (size_t i = 0; i < count; ++i) by_ttl[ttl_seconds_of(items[i])].push_back(&items[i]);
  for (const auto& [ttl_seconds, group] : by_ttl) put_with_same_ttl(*client, group, ttl_seconds);
}

void erase_many(Handle* handle, Item* items, size_t count, int64_t) {
  last_failure.clear();
  std::vector<std::string> failed_keys;
  const std::vector<std::string> keys = keys_of(items, count);
  set_results(items, count, handle->connection->client()->Del(keys, failed_keys));
  for (size_t i = 0; i < count; ++i) {
    if (items[i].status == RAGFS_ENGINE_MISS) items[i].status = RAGFS_ENGINE_OK;
    if (std::find(failed_keys.begin(), failed_keys.end(), keys[i]) == failed_keys.end()) continue;
    items[i].status = RAGFS_ENGINE_INTERNAL;
    last_failure = "a key in the batch was not deleted";
  }
}

// The worker fails a whole call with this error if one of its keys is concurrently deleted and recreated.
bool lost_race_with_delete(const Status& status) {
  return status.GetCode() == datasystem::K_RUNTIME_ERROR &&
         status.GetMsg().find("not exists in metaTable") != std::string::npos;
}

int32_t put_if_absent_tx(Handle* handle, Item* items, size_t count, int64_t) {
  last_failure.clear();
  uint32_t ttl_seconds = ttl_seconds_of(items[0]);
  std::vector<StringView> values;
  for (size_t i = 0; i < count; ++i) {
    values.push_back(value_of(items[i]));
    // A transaction has one TTL, so use the longest. 0 means no expiry.
    const uint32_t item_ttl = ttl_seconds_of(items[i]);
    ttl_seconds = item_ttl == 0 || ttl_seconds == 0 ? 0 : std::max(ttl_seconds, item_ttl);
  }
  const auto param = param_of(ttl_seconds, datasystem::ExistenceOpt::NX);
  const Status done = handle->connection->client()->MSetTx(keys_of(items, count), values, param);
  if (lost_race_with_delete(done)) return RAGFS_ENGINE_EXISTS;  // the caller erases the keys and retries
  return record_status(done);
}

int32_t health(Handle* handle, int64_t) {
  last_failure.clear();
  const int32_t status = record_status(handle->connection->probe());
  if (status != RAGFS_ENGINE_OK) {
    if (std::string mismatch = handle->connection->mismatch(); !mismatch.empty()) last_failure = std::move(mismatch);
    handle->connection->start_failover();
    return status;
  }
  if (!handle->connection->is_cluster_split()) return RAGFS_ENGINE_OK;
  last_failure =
      "the workers see only a part of each other's keys. If all of them run, their metadata service has lost its data: "
      "restart all workers (docs/guides/engines.md)";
  return RAGFS_ENGINE_UNAVAILABLE;
}

void last_error(Handle*, char* out, size_t out_size) { copy_string(last_failure, out, out_size); }

// There is at most one warning (number 0). It concerns the loaded SDK's version.
int32_t warning(Handle*, uint32_t number, char* out, size_t out_size) {
  // Finds the file of the loaded SDK from the address of one of its functions.
  Dl_info sdk{};
  const bool found = ::dladdr(reinterpret_cast<const void*>(&datasystem::Status::StatusCodeName), &sdk) != 0;
  const std::string text = version_warning(RAGFS_YUANRONG_VERSION, found ? version_of(sdk.dli_fname) : "");
  copy_string(text, out, out_size);
  return number == 0 && !text.empty() ? 1 : 0;
}

constexpr ragfs_engine_v1 kTable = {RAGFS_ENGINE_V1_VERSION,
                                    sizeof(ragfs_engine_v1),
                                    "yuanrong",
                                    "openYuanrong DataSystem SDK " RAGFS_YUANRONG_VERSION,
                                    create,
                                    destroy,
                                    abilities,
                                    nullptr,  // register_memory
                                    get_many,
                                    put_many,
                                    erase_many,
                                    kMaxTransactionKeys > 0 ? put_if_absent_tx : nullptr,
                                    health,
                                    last_error,
                                    warning};

}  // namespace
}  // namespace ragfs::yuanrong

extern "C" __attribute__((visibility("default"))) const ragfs_engine_v1* ragfs_engine_v1_get(void) {
  return &ragfs::yuanrong::kTable;
}
