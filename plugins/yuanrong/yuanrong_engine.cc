// The engine plug-in for openYuanrong DataSystem, over the KVClient of its C++ SDK.
//
// All keys are written in one mode, which a full worker may evict (NONE_L2_CACHE_EVICT): a key keeps the mode that it
// was created with. A call takes as long as the SDK lets it, request_timeout_ms, whatever its own timeout is.
#include <dlfcn.h>
#include <sys/stat.h>

#include <algorithm>
#include <cstdlib>
#include <limits>
#include <map>
#include <memory>
#include <utility>

#include "plugins/support/options.h"
#include "plugins/yuanrong/status.h"
#include "plugins/yuanrong/version.h"
#include "plugins/yuanrong/workers.h"

struct ragfs_engine_v1_handle {
  std::shared_ptr<ragfs::yuanrong::Workers> workers;
};

namespace ragfs::yuanrong {
namespace {

using datasystem::Status;
using datasystem::StringView;
using engine_plugin::Options;
using engine_plugin::say;
using Handle = ragfs_engine_v1_handle;
using Item = ragfs_engine_v1_item;

constexpr uint32_t kMaxAtOnce = 64;              // what the SDK's manual advises
constexpr uint32_t kMaxInTx = 8;                 // what the SDK allows
constexpr uint64_t kMaxValueBytes = 64ULL << 20;  // the worker's memory sets the real bound

thread_local std::string last_failure;

int32_t note(const Status& status) {
  if (!status.IsOk() && status.GetCode() != datasystem::K_NOT_FOUND) last_failure = status.ToString();
  return status_of(status.GetCode());
}
void answer_all(Item* items, size_t count, const Status& status) {
  const int32_t noted = note(status);
  for (size_t i = 0; i < count; ++i) {
    items[i].status = noted;
    items[i].engine_code = static_cast<int32_t>(status.GetCode());
  }
}
// A key that is read while it is deleted and created can be missed by the worker itself: a failure of the whole call.
bool vanished(const Status& status) {
  return status.GetCode() == datasystem::K_RUNTIME_ERROR &&
         status.GetMsg().find("not exists in metaTable") != std::string::npos;
}
std::string key_of(const Item& item) { return {item.key, item.key_size}; }
StringView value_of(const Item& item) { return {static_cast<const char*>(item.data), item.size}; }
std::vector<std::string> keys_of(const Item* items, size_t count) {
  std::vector<std::string> keys;
  keys.reserve(count);
  for (size_t i = 0; i < count; ++i) keys.push_back(key_of(items[i]));
  return keys;
}

// Whole seconds, and none too few: the object says itself when it is old.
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

// "HOST:PORT,HOST:PORT"; what is no address is complained about.
std::vector<WorkerAddress> addresses_in(const std::string& text, Options& options) {
  std::vector<WorkerAddress> out;
  for (size_t from = 0; from < text.size();) {
    const size_t end = std::min(text.find(',', from), text.size());
    const std::string one = text.substr(from, end - from);
    const size_t colon = one.rfind(':');
    const int port = colon == std::string::npos ? 0 : std::atoi(one.c_str() + colon + 1);
    if (colon == 0 || port < 1 || port > 65'535) {
      options.complain("workers: " + one + " is not allowed; it must be HOST:PORT");
      return {};
    }
    out.push_back({one.substr(0, colon), port});
    from = end + 1;
  }
  return out;
}

// The SDK reads these when its first client is made. What the environment says already stays.
void keep_the_log_small(const std::string& log_dir) {
  if (!log_dir.empty()) ::setenv("DATASYSTEM_CLIENT_LOG_DIR", log_dir.c_str(), 0);
  ::setenv("DATASYSTEM_MIN_LOG_LEVEL", "2", 0);
  ::setenv("DATASYSTEM_LOG_MONITOR_ENABLE", "false", 0);
}

int32_t create(const ragfs_engine_v1_option* given, size_t count, Handle** out, char* error, size_t error_size) {
  *out = nullptr;
  Options options(given, count);
  datasystem::ConnectOptions connect;
  std::vector<WorkerAddress> addresses = addresses_in(options.text("workers"), options);
  connect.connectTimeoutMs = static_cast<int32_t>(options.number("connect_timeout_ms", 5'000, 500, 60'000));
  connect.requestTimeoutMs = static_cast<int32_t>(options.number("request_timeout_ms", 1'000, 1, 60'000));
  connect.token = options.text("token");
  connect.accessKey = options.text("access_key");
  connect.secretKey = options.text("secret_key");
  connect.tenantId = options.text("tenant_id");
  connect.enableCrossNodeConnection = options.flag("cross_node");
  const std::string etcd = options.text("etcd_address");
  const std::string cluster = options.text("cluster_name");
  keep_the_log_small(options.text("log_dir"));
  if (addresses.empty() && etcd.empty()) options.complain("workers: is missing");
  if (const std::string problem = options.problem(); !problem.empty()) {
    say(problem, error, error_size);
    return RAGFS_ENGINE_INVALID_ARGUMENT;
  }
  if (!etcd.empty()) {
    datasystem::ServiceDiscoveryOptions discovery;
    discovery.etcdAddress = etcd;
    discovery.clusterName = cluster;
    connect.serviceDiscovery = std::make_shared<datasystem::ServiceDiscovery>(discovery);
    if (const Status found = connect.serviceDiscovery->Init(); !found.IsOk()) {
      say("etcd at " + etcd + ": " + found.ToString(), error, error_size);
      return RAGFS_ENGINE_UNAVAILABLE;
    }
    addresses.clear();
  }
  auto workers = std::make_shared<Workers>(connect, std::move(addresses));
  if (const Status done = workers->connect(); !done.IsOk()) {
    say("the worker cannot be reached: " + done.ToString(), error, error_size);
    const bool hopeless =
        done.GetCode() == datasystem::K_INVALID || done.GetCode() == datasystem::K_CLIENT_WORKER_VERSION_MISMATCH;
    return hopeless ? RAGFS_ENGINE_INVALID_ARGUMENT : RAGFS_ENGINE_UNAVAILABLE;
  }
  *out = std::make_unique<Handle>(Handle{std::move(workers)}).release();
  return RAGFS_ENGINE_OK;
}

void destroy(Handle* handle) {
  const std::unique_ptr<Handle> last(handle);
  last->workers->end();
}

void abilities(Handle*, ragfs_engine_v1_abilities* out) {
  ragfs_engine_v1_abilities can{};
  can.struct_size = out->struct_size;
  can.native_ttl = 1;
  can.atomic_put = kMaxInTx;
  can.outlives_process = 1;
  can.max_batch_keys = kMaxAtOnce;
  can.max_value_bytes = kMaxValueBytes;
  std::memcpy(out, &can, std::min<size_t>(out->struct_size, sizeof can));
}

void get_many(Handle* handle, Item* items, size_t count, int64_t) {
  last_failure.clear();
  std::vector<datasystem::Optional<datasystem::ReadOnlyBuffer>> values;
  const Status got = handle->workers->client()->Get(keys_of(items, count), values);
  answer_all(items, count, got);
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

// One call for all keys that expire together.
void put_together(datasystem::KVClient& client, const std::vector<Item*>& items, uint32_t ttl_seconds) {
  std::vector<std::string> keys;
  std::vector<StringView> values;
  for (const Item* item : items) {
    keys.push_back(key_of(*item));
    values.push_back(value_of(*item));
  }
  std::vector<std::string> refused;
  const auto param = param_of(ttl_seconds, datasystem::ExistenceOpt::NONE);
  const Status done = client.MSet(keys, values, refused, param);
  for (size_t i = 0; i < items.size(); ++i) {
    answer_all(items[i], 1, done);
    if (!done.IsOk() || std::find(refused.begin(), refused.end(), keys[i]) == refused.end()) continue;
    items[i]->status = RAGFS_ENGINE_INTERNAL;  // the SDK does not say why
    last_failure = "one value of a batch was not stored";
  }
}

void put_many(Handle* handle, Item* items, size_t count, int64_t) {
  last_failure.clear();
  const auto client = handle->workers->client();
  if (count == 1) {
    datasystem::SetParam param;
    param.writeMode = datasystem::WriteMode::NONE_L2_CACHE_EVICT;
    param.ttlSecond = ttl_seconds_of(items[0]);
    answer_all(items, 1, client->Set(key_of(items[0]), value_of(items[0]), param));
    return;
  }
  std::map<uint32_t, std::vector<Item*>> by_ttl;
  for (size_t i = 0; i < count; ++i) by_ttl[ttl_seconds_of(items[i])].push_back(&items[i]);
  for (const auto& [ttl_seconds, together] : by_ttl) put_together(*client, together, ttl_seconds);
}

void erase_many(Handle* handle, Item* items, size_t count, int64_t) {
  last_failure.clear();
  std::vector<std::string> refused;
  const std::vector<std::string> keys = keys_of(items, count);
  answer_all(items, count, handle->workers->client()->Del(keys, refused));
  for (size_t i = 0; i < count; ++i) {
    if (items[i].status == RAGFS_ENGINE_MISS) items[i].status = RAGFS_ENGINE_OK;
    if (std::find(refused.begin(), refused.end(), keys[i]) == refused.end()) continue;
    items[i].status = RAGFS_ENGINE_INTERNAL;
    last_failure = "one key of a batch was not deleted";
  }
}

int32_t put_if_absent_tx(Handle* handle, Item* items, size_t count, int64_t) {
  last_failure.clear();
  uint32_t ttl_seconds = ttl_seconds_of(items[0]);
  std::vector<StringView> values;
  for (size_t i = 0; i < count; ++i) {
    values.push_back(value_of(items[i]));
    // One time for all: the longest, none being longer than any.
    const uint32_t its = ttl_seconds_of(items[i]);
    ttl_seconds = its == 0 || ttl_seconds == 0 ? 0 : std::max(ttl_seconds, its);
  }
  const auto param = param_of(ttl_seconds, datasystem::ExistenceOpt::NX);
  const Status done = handle->workers->client()->MSetTx(keys_of(items, count), values, param);
  if (vanished(done)) return RAGFS_ENGINE_EXISTS;  // the caller erases them and tries again
  return note(done);
}

int32_t health(Handle* handle, int64_t) {
  last_failure.clear();
  const int32_t status = note(handle->workers->ask());
  if (status != RAGFS_ENGINE_OK) handle->workers->look_further();
  return status;
}

void incarnation(Handle* handle, char* out, size_t out_size) { say(handle->workers->incarnation(), out, out_size); }
void last_error(Handle*, char* out, size_t out_size) { say(last_failure, out, out_size); }

int32_t warning(Handle*, uint32_t number, char* out, size_t out_size) {
  Dl_info sdk{};
  const bool found = ::dladdr(reinterpret_cast<const void*>(&datasystem::KVClient::EmbeddedInstance), &sdk) != 0;
  const std::string text = version_warning(RAGFS_YUANRONG_VERSION, found ? version_of(sdk.dli_fname) : "");
  say(text, out, out_size);
  return number == 0 && !text.empty() ? 1 : 0;
}

constexpr ragfs_engine_v1 kTable = {RAGFS_ENGINE_V1_VERSION,
                                    sizeof(ragfs_engine_v1),
                                    "yuanrong",
                                    "openYuanrong DataSystem SDK " RAGFS_YUANRONG_VERSION,
                                    create,
                                    destroy,
                                    abilities,
                                    nullptr,
                                    get_many,
                                    put_many,
                                    erase_many,
                                    put_if_absent_tx,
                                    health,
                                    incarnation,
                                    last_error,
                                    warning};

}  // namespace
}  // namespace ragfs::yuanrong

extern "C" __attribute__((visibility("default"))) const ragfs_engine_v1* ragfs_engine_v1_get(void) {
  return &ragfs::yuanrong::kTable;
}
