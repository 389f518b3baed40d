// Supplies a custom cache provider: a std::map behind a mutex.
//
// A provider only stores opaque values by key. RAGFS validates every value that it reads, so a provider may evict
// entries at any time. <ragfs/provider.h> has the full contract.
#include <ragfs/ragfs.h>

#include <atomic>
#include <iostream>
#include <map>
#include <mutex>

namespace {

class MapProvider final : public ragfs::CacheProvider {
 public:
  std::string_view name() const override { return "map"; }
  const ragfs::ProviderCapabilities& capabilities() const override { return capabilities_; }

  ragfs::GetResult get(const ragfs::CacheKey& key, ragfs::Deadline /*deadline*/) override {
    const std::lock_guard lock(mutex_);
    if (closed_) return closed_error();
    const auto found = entries_.find(std::string(key.text()));
    if (found == entries_.end()) return std::nullopt;  // a miss is not an error
    if (key.text().starts_with("file:")) ++file_hits_;
    return found->second;  // shares the buffer
  }

  ragfs::Result<void> put(const ragfs::CacheKey& key, const ragfs::ValueParts& value,
                          const ragfs::PutOptions& /*options*/, ragfs::Deadline /*deadline*/) override {
    ragfs::Bytes bytes = ragfs::Bytes::from_string(std::string(value.header).append(value.payload));
    const std::lock_guard lock(mutex_);
    if (closed_) return closed_error();
    if (entries_.size() >= kMaxEntries) entries_.erase(entries_.begin());  // a real provider would evict by LRU
    entries_.insert_or_assign(std::string(key.text()), std::move(bytes));
    return {};
  }

  ragfs::Result<void> erase(const ragfs::CacheKey& key, ragfs::Deadline /*deadline*/) override {
    const std::lock_guard lock(mutex_);
    if (closed_) return closed_error();
    entries_.erase(std::string(key.text()));
    return {};
  }

  ragfs::Result<void> health(ragfs::Deadline /*deadline*/) override {
    if (closed_) return closed_error();
    return {};
  }

  ragfs::Result<void> close(ragfs::Deadline /*deadline*/) override {
    closed_ = true;
    return {};
  }

  int file_hits() const { return file_hits_; }

 private:
  static constexpr size_t kMaxEntries = 10'000;

  static std::unexpected<ragfs::Error> closed_error() {
    return ragfs::fail(ragfs::ErrorCode::unavailable, "the map provider is closed");
  }

  const ragfs::ProviderCapabilities capabilities_{.outlives_process = false};
  std::atomic<bool> closed_ = false;
  std::atomic<int> file_hits_ = 0;
  std::mutex mutex_;
  std::map<std::string, ragfs::Bytes> entries_;
};

int report(const ragfs::Error& error) {
  std::cerr << "custom_provider: " << error.text() << '\n';
  return 1;
}

}  // namespace

int main() {
  const auto provider = std::make_shared<MapProvider>();
  ragfs::Config config;
  config.mounts.push_back({.path = "/", .type = "memfs"});
  config.cache.custom_provider = provider;
  config.cache.near_cache_bytes = 0;  // the provider is already in this process
  config.cache.operation_timeout_ms = 5'000;

  const auto store = ragfs::Ragfs::open(config);
  if (!store) return report(store.error());
  ragfs::FileSystem& fs = (*store)->fs();
  const ragfs::Context ctx;
  const auto path = ragfs::Path::parse("/note.md");
  if (!path) return report(path.error());

  for (const std::string_view text : {"first version", "second version"}) {
    const auto written = fs.write(ctx, *path, text, /*offset=*/0, ragfs::WriteFlag::create);
    if (!written) return report(written.error());
    for (int i = 0; i < 2; ++i) {
      const auto data = fs.read(ctx, *path, /*offset=*/0, /*size=*/0);
      if (!data) return report(data.error());
      std::cout << data->view() << '\n';
    }
  }
  std::cout << "provider hits: " << provider->file_hits() << '\n';

  const auto closed = (*store)->close(ragfs::Deadline::in_ms(5'000));
  return closed ? 0 : report(closed.error());
}
