#include "ragfs/runtime/setup/secret_files.h"

#include <fmt/format.h>

#include <algorithm>

#include "ragfs/base/secret_file.h"
#include "ragfs/config/field_text.h"
#include "ragfs/config/fields.h"
#include "ragfs/runtime/setup/factories.h"

namespace ragfs {
namespace {

bool names_one_line_secret(const std::string& key) {
  return key.ends_with("password_file") || key.ends_with(".secret_access_key_file") || key.ends_with(".token_file") ||
         key.ends_with(".secret_key_file");
}

// Creating a client loads the files, and does not connect.
bool has_valid_tls_files(const CacheConfig& cache) {
  const RedisSection& redis = cache.redis;
  if (redis.tls_ca_file.empty() && redis.tls_cert_file.empty()) return false;
  const std::vector<std::string> files = {redis.tls_ca_file, redis.tls_cert_file, redis.tls_key_file,
                                          redis.password_file, redis.sentinel_password_file};
  return std::ranges::all_of(files, [](const std::string& file) { return file.empty() || can_read_again(file); }) &&
         open_shared_redis_client(cache).has_value();
}

}  // namespace

SecretFiles::SecretFiles(const Config& config) {
  visit_fields(config_section(), &config, "", [&](const std::string& key, const Field& field, const void* owner) {
    const bool is_parameters = key.ends_with(".dynamic.params_file");
    if (!is_parameters && !names_one_line_secret(key)) return;
    const std::string& name = *static_cast<const std::string*>(field.member_of(owner));
    if (!can_read_again(name)) return;
    if (is_parameters || (key.contains(".yuanrong.") && config.cache.yuanrong.isolation == "in_process")) {
      read_once_.push_back({key, name, read_secret_file(name).value_or("")});
    } else if (Secret::from_file(name)) {
      followed_.push_back({key, name, ""});
    }
  });
  if (has_valid_tls_files(config.cache)) redis_with_tls_ = config.cache;
}

Result<void> SecretFiles::check() const {
  for (const File& file : followed_) {
    const Result<Secret> secret = Secret::from_file(file.name);
    if (!secret) return fail(ErrorCode::config, fmt::format("{}: {}", file.key, secret.error().message));
  }
  if (!redis_with_tls_) return {};
  const auto client = open_shared_redis_client(*redis_with_tls_);
  if (!client) return fail(ErrorCode::config, "storage.agfs.cache.redis: " + client.error().message);
  return {};
}

std::vector<std::string> SecretFiles::need_restart() const {
  std::vector<std::string> keys;
  for (const File& file : read_once_) {
    if (read_secret_file(file.name).value_or("") != file.contents) keys.push_back(file.key);
  }
  return keys;
}

}  // namespace ragfs
