#include "ragfs/encryption/key_ring.h"

#include <fmt/format.h>

#include <algorithm>
#include <charconv>
#include <memory>
#include <utility>

#include "ragfs/base/fork_guard.h"
#include "ragfs/base/log.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/base/secret_file.h"
#include "ragfs/clock.h"

namespace ragfs {
namespace {

constexpr std::string_view kSpace = " \t\r\n\v\f";

// Returns the first lines of `text` that are long enough for a key. Tools such as `xxd -p` wrap one over several lines.
std::string_view lines_of_first_key(std::string_view text) {
  size_t digits = 0;
  size_t end = 0;
  for (; end < text.size() && (text[end] != '\n' || digits < 2 * SecretKey::kBytes); ++end) {
    if (!kSpace.contains(text[end])) ++digits;
  }
  return text.substr(0, end);
}

// No account has this name, so the ID reveals nothing about the key of an account.
RootKeyId id_of_root(const SecretKey& root) {
  const SecretKey derived = derive_account_key(root, "/root_key_id").value_or(SecretKey());
  RootKeyId id = 0;
  for (size_t i = 0; i < sizeof id; ++i) id = id << 8 | derived.data()[i];
  return id;
}

}  // namespace

KeyRing::KeyRing(const SecretKey& root, uint8_t key_source, size_t max_cached_keys)
    : sealer_(key_source),
      max_cached_keys_(max_cached_keys),
      state_(std::make_shared<const State>(State{KeyList(1, Key{id_of_root(root), root}), {}})) {}

Result<KeyRing::KeyList> KeyRing::parse_roots(std::string_view text) {
  constexpr size_t kMaxRootKeys = 256;
  KeyList roots;
  do {
    text.remove_prefix(std::min(text.find_first_not_of(kSpace), text.size()));
    const std::string_view lines = lines_of_first_key(text);
    text.remove_prefix(lines.size());
    RAGFS_ASSIGN_OR_RETURN(const SecretKey root, parse_root_key(lines));
    if (roots.size() == kMaxRootKeys) return fail(ErrorCode::config, fmt::format("more than {} keys", kMaxRootKeys));
    roots.push_back(Key{id_of_root(root), root});
  } while (text.find_first_not_of(kSpace) != std::string_view::npos);
  return roots;
}

Result<std::shared_ptr<KeyRing>> KeyRing::parse(std::string_view text) {
  RAGFS_ASSIGN_OR_RETURN(KeyList roots, parse_roots(text));
  auto ring = std::make_shared<KeyRing>(roots.front().secret);
  if (roots.size() > 1) ring->state_.replace(std::make_shared<const State>(State{std::move(roots), {}}));
  return ring;
}

Result<std::shared_ptr<KeyRing>> KeyRing::load(const std::string& file, std::shared_ptr<Log> log) {
  RAGFS_ASSIGN_OR_RETURN(const std::string text, read_secret_file(file));
  auto ring = parse(text);
  if (!ring) return fail(ErrorCode::config, fmt::format("{}: {}", file, ring.error().message));
  if (can_read_again(file)) (*ring)->file_ = file;
  (*ring)->log_ = std::move(log);
  return ring;
}

Result<void> KeyRing::reload() const {
  if (file_.empty()) return {};
  const auto invalid = [&](std::string_view reason) {
    return fail(ErrorCode::config, fmt::format("encryption.root_key_file: {}: {}", file_, reason));
  };
  if (!can_read_again(file_)) return invalid("it is missing");
  const Result<std::string> text = read_secret_file(file_);
  if (!text) return invalid(text.error().message);
  const Result<KeyList> roots = parse_roots(*text);
  if (!roots) return invalid(roots.error().message);
  {
    const ForkSafeLock lock(mutex_);
    const KeyList known = state_.pin()->roots;
    if (std::ranges::equal(known, *roots, {}, &Key::root, &Key::root)) return {};
    for (const Key& key : known) {
      if (std::ranges::count(*roots, key.root, &Key::root) > 0) continue;
      return invalid("a key was removed, which would make files unreadable; keep every old key below the new one");
    }
    state_.replace(std::make_shared<const State>(State{*roots, {}}));
  }
  if (log_ != nullptr) {
    log_->write(LogLevel::info, fmt::format("action=root_keys_changed file={} keys={} first_key_id={:016x}", file_,
                                            roots->size(), roots->front().root));
  }
  return {};
}

void KeyRing::follow_file() const {
  const Result<void> reloaded = reload();
  if (is_file_invalid_.exchange(!reloaded) || reloaded || log_ == nullptr) return;
  log_->write(LogLevel::error,
              fmt::format("action=root_keys_rejected - {}. The previous keys stay in use.", reloaded.error().message));
}

RootKeyId KeyRing::sealing_key() const {
  if (!file_.empty()) {
    constexpr int64_t kReloadIntervalNs = 1'000'000'000;
    const int64_t now_ns = Clock::system().monotonic_ns();
    int64_t due_ns = next_reload_ns_.load();
    if (now_ns >= due_ns && next_reload_ns_.compare_exchange_strong(due_ns, now_ns + kReloadIntervalNs)) follow_file();
  }
  return state_.pin()->roots.front().root;
}

bool KeyRing::contains(RootKeyId root) const {
  const auto state = state_.pin();
  return std::ranges::count(state->roots, root, &Key::root) > 0;
}

Result<KeyRing::KeyList> KeyRing::keys_of(std::string_view account) const {
  KeyList keys;
  {
    const auto state = state_.pin();
    const auto cached = state->by_account.find(account);
    if (cached != state->by_account.end()) return cached->second;
    keys = state->roots;
  }
  for (Key& key : keys) {
    RAGFS_ASSIGN_OR_RETURN(const SecretKey derived, derive_account_key(key.secret, account));
    key.secret = derived;
  }
  const ForkSafeLock lock(mutex_);
  if (state_.pin()->by_account.size() >= max_cached_keys_) return keys;
  State next = *state_.pin();
  if (!std::ranges::equal(next.roots, keys, {}, &Key::root, &Key::root)) return keys;  // reloaded meanwhile
  next.by_account.emplace(account, keys);
  state_.replace(std::make_shared<const State>(std::move(next)));
  return keys;
}

Result<std::string> KeyRing::seal(std::string_view account, std::string_view content,
                                  std::optional<RootKeyId> root) const {
  RAGFS_ASSIGN_OR_RETURN(const KeyList keys, keys_of(account));
  for (const Key& key : keys) {
    if (!root || key.root == *root) return sealer_.seal(key.secret, content);
  }
  return fail(ErrorCode::internal, "cannot encrypt: the root key is unknown");
}

Result<Bytes> KeyRing::try_open(std::span<const std::string_view> accounts, std::string_view sealed,
                                RootKeyId* root) const {
  Result<Bytes> content = fail(ErrorCode::internal, "cannot decrypt: the list of accounts is empty");
  for (const std::string_view account : accounts) {
    RAGFS_ASSIGN_OR_RETURN(const KeyList keys, keys_of(account));
    for (const Key& key : keys) {
      content = sealer_.open(key.secret, sealed);
      if (content && root != nullptr) *root = key.root;
      // permission_denied means the wrong key. Other errors do not depend on the key.
      if (content || content.error().code != ErrorCode::permission_denied) return content;
    }
  }
  return content;
}

Result<Bytes> KeyRing::open(std::span<const std::string_view> accounts, std::string_view sealed,
                            RootKeyId* root) const {
  Result<Bytes> content = try_open(accounts, sealed, root);
  if (content || content.error().code != ErrorCode::permission_denied || file_.empty()) return content;
  follow_file();
  return try_open(accounts, sealed, root);
}

Result<SecretKey> parse_root_key(std::string_view text) {
  const auto invalid_key = [] {
    return fail(ErrorCode::config,
                "the root key must be 64 hexadecimal digits; if no file is encrypted yet, generate one with "
                "`openssl rand -hex 32`");
  };
  SecretKey key;
  for (size_t i = 0; i < SecretKey::kBytes; ++i) {
    // OpenViking reads the key with Python's bytes.fromhex(), which skips white space between the pairs.
    text.remove_prefix(std::min(text.find_first_not_of(kSpace), text.size()));
    if (text.size() < 2) return invalid_key();
    const char* const pair = text.data();
    if (std::from_chars(pair, pair + 2, key.data()[i], 16).ptr != pair + 2) return invalid_key();
    text.remove_prefix(2);
  }
  if (text.find_first_not_of(kSpace) != std::string_view::npos) return invalid_key();
  return key;
}

}  // namespace ragfs
