#include "ragfs/providers/plugin/engine_provider.h"

#include <fmt/format.h>

#include <algorithm>
#include <bit>
#include <unordered_map>

#include "ragfs/base/result_macros.h"
#include "ragfs/cache/blocks/block_config.h"
#include "ragfs/cache/format/key_space.h"
#include "ragfs/providers/plugin/direct_channel.h"
#include "ragfs/providers/plugin/host_channel.h"
#include "ragfs/providers/plugin/offload_disk.h"
#include "ragfs/ragfs_engine_v1.h"

namespace ragfs::engine {
namespace {

constexpr uint64_t kFirstGuessBytes = 64 << 10;
constexpr int kAtomicTries = 3;
constexpr size_t kNotSent = SIZE_MAX;      // the batch index of an invalid key or value
constexpr uint64_t kMinValueBytes = 4096;  // the lower limit of EngineConfig::max_value_bytes

ErrorCode code_of(int32_t status) {
  switch (status) {
    case RAGFS_ENGINE_TIMEOUT: return ErrorCode::timeout;
    case RAGFS_ENGINE_INVALID_ARGUMENT: return ErrorCode::invalid_argument;
    case RAGFS_ENGINE_INVALID_DATA: return ErrorCode::invalid_data;
    case RAGFS_ENGINE_TOO_LARGE: return ErrorCode::too_large;
    case RAGFS_ENGINE_FULL: return ErrorCode::full;
    case RAGFS_ENGINE_NOT_SUPPORTED: return ErrorCode::not_supported;
    case RAGFS_ENGINE_UNAVAILABLE: return ErrorCode::unavailable;
    default: return ErrorCode::internal;
  }
}

// Does not check the maximum length, because a CacheKey cannot exceed it.
bool is_key(std::string_view text) {
  return !text.empty() && std::ranges::all_of(text, [](char c) {
    return (c >= 'a' && c <= 'z') || (c >= 'A' && c <= 'Z') || (c >= '0' && c <= '9') || c == ':' || c == '_' ||
           c == '-';
  });
}

}  // namespace

struct EngineProvider::Batch {
  std::vector<std::string> keys;  // including the key prefix
  std::vector<std::string> tags;  // puts only
  std::vector<uint64_t> hashes;
  std::vector<ChannelItem> items;  // parallel to `keys`
  std::unordered_map<std::string_view, size_t> indexes;

  explicit Batch(size_t max_items) {  // no reallocation: `items` and `indexes` point into the strings
    keys.reserve(max_items);
    tags.reserve(max_items);
    hashes.reserve(max_items);
    items.reserve(max_items);
  }
  // Returns the index of the key's item, and adds the item if the key is new.
  size_t add(std::string key, uint64_t hash) {
    if (const auto found = indexes.find(key); found != indexes.end()) return found->second;
    keys.push_back(std::move(key));
    tags.emplace_back();
    hashes.push_back(hash);
    items.push_back({.key = keys.back()});
    indexes.emplace(keys.back(), items.size() - 1);
    return items.size() - 1;
  }
  void set_value(size_t index, TagKind kind, const ValueParts& value, const PutOptions& options) {
    tags[index] = make_tag(kind, keys[index], value.header, value.payload);
    items[index].parts = {tags[index], value.header, value.payload};
    items[index].ttl_ms = options.expires() ? options.ttl_ms : 0;
    // A prefetched object has not been read yet, so it must not outlast objects that have.
    items[index].preferred = options.preferred && !options.prefetched;
  }
};

Result<std::unique_ptr<EngineProvider>> EngineProvider::create(EngineConfig config) {
  RAGFS_RETURN_IF_ERROR(config.validate());
  std::unique_ptr<OffloadDisk> disk;
  if (!config.disk.directory.empty()) {
    disk = std::make_unique<OffloadDisk>(config.disk, config.log);
    RAGFS_RETURN_IF_ERROR(disk->open());
  }
  // NOLINTNEXTLINE: a private constructor
  std::unique_ptr<EngineProvider> provider(new EngineProvider(std::move(config), std::move(disk)));
  RAGFS_RETURN_IF_ERROR(provider->channel_->wait_for_start(Deadline::in_ms(provider->config_.start_wait_ms)));
  RAGFS_RETURN_IF_ERROR(provider->set_capabilities());
  return provider;
}

EngineProvider::EngineProvider(EngineConfig config, std::unique_ptr<OffloadDisk> disk)
    : config_(std::move(config)), disk_(std::move(disk)) {
  if (config_.in_process) {
    channel_ = std::make_unique<DirectChannel>(config_);
  } else if (disk_ == nullptr) {
    channel_ = std::make_unique<HostChannel>(config_, stats_);
  } else {
    auto host = std::make_unique<HostChannel>(config_, stats_, [this] { return disk_->on_host_start(); });
    disk_->start(*host);
    channel_ = std::move(host);
  }
}

EngineProvider::~EngineProvider() {
  if (disk_ != nullptr) (void)close(Deadline::in_ms(0));  // the disk's thread uses the channel
}

Result<void> EngineProvider::set_capabilities() {
  const Abilities reported = channel_->abilities();
  if (reported.max_value_bytes < kMinValueBytes) {
    return fail(ErrorCode::config, fmt::format("{}: the engine limits values to {} bytes, but at least {} are required",
                                               config_.name, reported.max_value_bytes, kMinValueBytes));
  }
  capabilities_.native_ttl = reported.native_ttl;
  capabilities_.batch_get = true;
  capabilities_.batch_put = true;
  capabilities_.atomic_put = reported.atomic_put;
  capabilities_.outlives_process = reported.outlives_process;
  capabilities_.max_value_bytes = std::min(reported.max_value_bytes, config_.max_value_bytes) - kTagBytes;
  capabilities_.assumed_capacity_bytes = config_.assumed_capacity_bytes;
  // The tag needs to hash the whole value only if a get can return a mixture of two concurrent puts (a torn value).
  tag_kind_ = reported.whole_values ? TagKind::key_and_size : TagKind::all_bytes;
  return {};
}

std::string EngineProvider::stored_key(std::string_view key) const {
  if (config_.key_prefix.empty()) return std::string(key);
  return fmt::format("{}:{}", config_.key_prefix, key);
}

Result<void> EngineProvider::check_key(const CacheKey& key) {
  if (!is_key(key.text())) {
    return fail(ErrorCode::invalid_argument, "a key must have 1 to 128 characters of [A-Za-z0-9:_-]");
  }
  return {};
}

Result<void> EngineProvider::check_put(const PutItem& item) const {
  RAGFS_RETURN_IF_ERROR(check_key(item.key));
  if (item.value.size() > capabilities_.max_value_bytes) {
    return fail(ErrorCode::too_large, fmt::format("the value has {} bytes, but {} accepts at most {}",
                                                  item.value.size(), config_.name, capabilities_.max_value_bytes));
  }
  return {};
}

uint64_t EngineProvider::first_buffer_bytes(const CacheKey& key) const {
  if (!KeySpace::is_block_key(key)) return expected_bytes(key.hash());
  // There is no hint for a block that another node has stored. With its envelope, it needs the next power of two.
  return std::min<uint64_t>(2 * BlockConfig::kDefaultBlockBytes, capabilities_.max_value_bytes + kTagBytes);
}

uint64_t EngineProvider::expected_bytes(uint64_t key_hash) const {
  const uint8_t order = size_hints_[key_hash % size_hints_.size()].load(std::memory_order_relaxed);
  const uint64_t guess = order == 0 ? kFirstGuessBytes : uint64_t{1} << order;
  return std::min(guess, capabilities_.max_value_bytes + kTagBytes);
}

void EngineProvider::record_size(uint64_t key_hash, uint64_t size) {
  // Rounds up to a power of two of at least 8 KiB. Keys may share a slot; a hint that is too small only costs a retry.
  const auto order = static_cast<uint8_t>(std::bit_width(std::max<uint64_t>(size, 8192) - 1));
  std::atomic<uint8_t>& hint = size_hints_[key_hash % size_hints_.size()];
  if (hint.load(std::memory_order_relaxed) != order) hint.store(order, std::memory_order_relaxed);
}

Error EngineProvider::error_of(const ChannelItem& item, std::string_view message) const {
  const auto status = static_cast<size_t>(item.status);
  std::string text = fmt::format("{}: {}", config_.name,
                                 status < kStatusNames.size() ? kStatusNames[status] : std::string_view("internal"));
  if (item.engine_code != 0) text += fmt::format(" (engine code {})", item.engine_code);
  if (!message.empty()) text += fmt::format(": {}", message);
  return Error{code_of(item.status), std::move(text)};
}

Result<void> EngineProvider::result_of(const ChannelItem& item, std::string_view message) {
  stats_.add_status(item.status);
  if (item.status == RAGFS_ENGINE_OK) return {};
  return std::unexpected(error_of(item, message));
}

GetResult EngineProvider::get(const CacheKey& key, Deadline deadline) {
  return std::move(get_many(std::span(&key, 1), deadline).front());
}

Result<void> EngineProvider::put(const CacheKey& key, const ValueParts& value, const PutOptions& options,
                                 Deadline deadline) {
  const PutItem item{key, value, options};
  return std::move(put_many(std::span(&item, 1), deadline).front());
}

Result<void> EngineProvider::erase(const CacheKey& key, Deadline deadline) {
  return std::move(erase_many(std::span(&key, 1), deadline).front());
}

Result<std::string> EngineProvider::fetch(Batch& batch, std::vector<size_t> pending, Deadline deadline) {
  std::string message;
  // The second round knows the value's size. A third is needed only if a concurrent put has enlarged the value.
  for (int round = 0; round < 3 && !pending.empty(); ++round) {
    std::vector<ChannelItem> items;
    items.reserve(pending.size());
    for (const size_t index : pending) {
      items.push_back({.key = batch.keys[index], .capacity = batch.items[index].capacity});
    }
    RAGFS_ASSIGN_OR_RETURN(auto reply, channel_->call(Op::get, items, deadline));
    if (!reply.empty()) message = std::move(reply);
    std::vector<size_t> larger;
    for (size_t i = 0; i < items.size(); ++i) {
      ChannelItem& item = batch.items[pending[i]];
      item = std::move(items[i]);
      if (item.status != RAGFS_ENGINE_TOO_SMALL) continue;
      if (item.size > capabilities_.max_value_bytes + kTagBytes) {
        item.status = RAGFS_ENGINE_INVALID_DATA;
        continue;
      }
      record_size(batch.hashes[pending[i]], item.size);
      item.capacity = std::max(item.size, expected_bytes(batch.hashes[pending[i]]));
      larger.push_back(pending[i]);
    }
    stats_.add(Event::buffer_retries, larger.size());
    pending = std::move(larger);
  }
  return message;
}

std::vector<GetResult> EngineProvider::get_many(std::span<const CacheKey> keys, Deadline deadline) {
  std::vector<GetResult> out(keys.size(), GetResult(std::optional<Bytes>()));
  std::vector<size_t> indexes(keys.size(), kNotSent);
  Batch batch(keys.size());
  for (size_t i = 0; i < keys.size(); ++i) {
    if (auto valid = check_key(keys[i]); !valid) {
      out[i] = std::unexpected(valid.error());
      continue;
    }
    indexes[i] = batch.add(stored_key(keys[i].text()), keys[i].hash());
    batch.items[indexes[i]].capacity = first_buffer_bytes(keys[i]);
  }
  if (batch.items.empty()) return out;
  std::vector<size_t> pending(batch.items.size());
  for (size_t i = 0; i < pending.size(); ++i) pending[i] = i;
  Result<std::string> fetched = fetch(batch, pending, deadline);
  // Leaves only the values with an invalid tag in `pending`, so that each valid value is hashed only once.
  const auto keep_torn = [&] {
    std::erase_if(pending, [&](size_t index) {
      const ChannelItem& item = batch.items[index];
      return item.status != RAGFS_ENGINE_OK || tag_is_valid(batch.keys[index], item.value.view());
    });
  };
  if (fetched) {
    keep_torn();
    stats_.add(Event::torn_value_retries, pending.size());
    if (!pending.empty()) {
      fetched = fetch(batch, pending, deadline);
      keep_torn();
    }
  }
  for (size_t i = 0; i < keys.size(); ++i) {
    if (indexes[i] == kNotSent) continue;
    if (!fetched) {
      out[i] = std::unexpected(fetched.error());
      continue;
    }
    const ChannelItem& item = batch.items[indexes[i]];
    stats_.add_status(item.status);
    if (item.engine_code != 0 && disk_ != nullptr) disk_->on_read_error(item.engine_code);
    if (item.status == RAGFS_ENGINE_MISS) continue;
    if (item.status != RAGFS_ENGINE_OK) {
      out[i] = std::unexpected(error_of(item, *fetched));
    } else if (std::ranges::find(pending, indexes[i]) != pending.end()) {
      stats_.add(Event::torn_values);
    } else {
      record_size(batch.hashes[indexes[i]], item.value.size());
      out[i] = std::optional<Bytes>(item.value.slice(kTagBytes));
    }
  }
  return out;
}

void EngineProvider::write_batch(Op op, Batch& batch, std::span<const size_t> indexes, std::span<Result<void>> out,
                                 Deadline deadline) {
  if (batch.items.empty()) return;
  const auto reply = channel_->call(op, batch.items, deadline);
  for (size_t i = 0; i < out.size(); ++i) {
    if (indexes[i] == kNotSent) continue;
    out[i] = reply ? result_of(batch.items[indexes[i]], *reply) : std::unexpected(reply.error());
  }
}

std::vector<Result<void>> EngineProvider::put_many(std::span<const PutItem> items, Deadline deadline) {
  std::vector<Result<void>> out(items.size());
  std::vector<size_t> indexes(items.size(), kNotSent);
  Batch batch(items.size());
  for (size_t i = 0; i < items.size(); ++i) {
    if (auto valid = check_put(items[i]); !valid) {
      out[i] = valid;
      continue;
    }
    indexes[i] = batch.add(stored_key(items[i].key.text()), items[i].key.hash());
    batch.set_value(indexes[i], tag_kind_, items[i].value, items[i].options);  // the last duplicate wins
    record_size(items[i].key.hash(), items[i].value.size() + kTagBytes);
  }
  write_batch(Op::put, batch, indexes, out, deadline);
  return out;
}

std::vector<Result<void>> EngineProvider::erase_many(std::span<const CacheKey> keys, Deadline deadline) {
  std::vector<Result<void>> out(keys.size());
  std::vector<size_t> indexes(keys.size(), kNotSent);
  Batch batch(keys.size());
  for (size_t i = 0; i < keys.size(); ++i) {
    if (auto valid = check_key(keys[i]); !valid) {
      out[i] = valid;
    } else {
      indexes[i] = batch.add(stored_key(keys[i].text()), keys[i].hash());
    }
  }
  write_batch(Op::erase, batch, indexes, out, deadline);
  return out;
}

Result<void> EngineProvider::put_atomic(std::span<const PutItem> items, Deadline deadline) {
  const uint32_t max_items = capabilities_.atomic_put;
  if (max_items == 0) {
    return fail(ErrorCode::not_supported, fmt::format("{} does not support atomic puts", config_.name));
  }
  if (items.size() > max_items) {
    return fail(ErrorCode::too_large, fmt::format("the atomic put has {} values, but {} accepts at most {}",
                                                  items.size(), config_.name, max_items));
  }
  if (items.empty()) return {};
  Batch batch(items.size());
  for (const PutItem& item : items) {
    RAGFS_RETURN_IF_ERROR(check_put(item));
    batch.set_value(batch.add(stored_key(item.key.text()), item.key.hash()), tag_kind_, item.value, item.options);
    record_size(item.key.hash(), item.value.size() + kTagBytes);
  }
  for (int attempt = 0; attempt < kAtomicTries; ++attempt) {
    std::vector<ChannelItem> erased;
    for (const std::string& key : batch.keys) erased.push_back({.key = key});
    RAGFS_ASSIGN_OR_RETURN(const auto erase_reply, channel_->call(Op::erase, erased, deadline));
    for (const ChannelItem& item : erased) {
      RAGFS_RETURN_IF_ERROR(result_of(item, erase_reply));
    }
    RAGFS_ASSIGN_OR_RETURN(const auto reply, channel_->call(Op::put_if_absent_tx, batch.items, deadline));
    // A transaction has one status, which all its items receive.
    if (batch.items[0].status == RAGFS_ENGINE_EXISTS) continue;  // a concurrent put recreated a key
    return result_of(batch.items[0], reply);
  }
  return fail(ErrorCode::unavailable,
              fmt::format("{}: the atomic put kept conflicting with concurrent puts", config_.name));
}

Result<uint64_t> EngineProvider::erase_prefixes(std::span<const std::string> prefixes, Deadline deadline) {
  if (!config_.erases_prefixes) {
    return fail(ErrorCode::not_supported,
                fmt::format("{}: this client cannot erase keys by prefix, so the entries stay until they are evicted "
                            "or expire; `ragfs cache flush` invalidates them",
                            config_.name));
  }
  Batch batch(prefixes.size());
  for (const std::string& prefix : prefixes) batch.add(stored_key(prefix), /*hash=*/0);
  RAGFS_ASSIGN_OR_RETURN(const std::string message, channel_->call(Op::erase_prefix, batch.items, deadline));
  for (const ProviderDisk& disk : disks()) {
    // If another node uses the directory, the host has asked that node to delete the files.
    if (disk.state == ProviderDisk::State::serving || disk.is_used_elsewhere) continue;
    return fail(ErrorCode::unavailable,
                fmt::format("{} is {}, so its files cannot be purged; `ragfs disk attach` deletes all of them",
                            disk.directory, disk.state_name()));
  }
  uint64_t erased = 0;
  for (const ChannelItem& item : batch.items) {
    RAGFS_RETURN_IF_ERROR(result_of(item, message));
    erased += item.size;
  }
  return erased;
}

std::vector<ProviderDisk> EngineProvider::disks() const {
  if (disk_ == nullptr) return {};
  return {disk_->describe()};
}

Result<void> EngineProvider::drain_disk(std::string_view directory, int64_t grace_ms, Deadline deadline) {
  if (disk_ == nullptr || directory != config_.disk.directory) {
    return CacheProvider::drain_disk(directory, grace_ms, deadline);
  }
  return disk_->drain(grace_ms, deadline);
}

Result<void> EngineProvider::attach_disk(std::string_view directory, Deadline deadline) {
  if (disk_ == nullptr || directory != config_.disk.directory) return CacheProvider::attach_disk(directory, deadline);
  return disk_->attach(deadline);
}

Result<void> EngineProvider::health(Deadline deadline) { return channel_->health(deadline); }

std::vector<std::string> EngineProvider::warnings(Deadline deadline) {
  std::vector<std::string> out = channel_->warnings(deadline);
  for (const ProviderDisk& disk : disks()) {
    if (disk.state == ProviderDisk::State::serving) continue;
    if (disk.is_used_elsewhere) {
      out.push_back(
          fmt::format("another process uses {}, so this process caches only in memory. This is expected if you run "
                      "`ragfs doctor` beside a running node. Otherwise, give each storage node its own ssd_dir",
                      disk.directory));
      continue;
    }
    out.push_back(fmt::format("disk directory {} is {} ({}); when the disk is ready, run `ragfs disk attach`",
                              disk.directory, disk.state_name(), disk.reason));
  }
  return out;
}

std::vector<ProviderMetric> EngineProvider::metrics() const {
  std::vector<ProviderMetric> out;
  channel_->append_metrics(out);
  std::string version = channel_->engine_version();
  std::ranges::replace(version, '"', ' ');
  if (!version.empty()) out.push_back({"engine_info", 1, {{"engine", version}}});
  stats_.append_to(out);
  if (disk_ != nullptr) disk_->append_metrics(out);
  return out;
}

Result<void> EngineProvider::close(Deadline deadline) {
  Result<void> closed = channel_->close(deadline);  // first, because this ends the calls that the disk waits for
  if (disk_ != nullptr) disk_->close(deadline);
  return closed;
}

}  // namespace ragfs::engine
