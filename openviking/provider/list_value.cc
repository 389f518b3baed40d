#include "openviking/provider/list_value.h"

#include <algorithm>
#include <charconv>
#include <cstring>
#include <utility>

namespace ragfs::openviking {
namespace {

std::unexpected<Error> invalid_list_call(const char* reason) { return fail(ErrorCode::invalid_argument, reason); }

RespValue array_reply(std::span<const Bytes> items) {
  RespValue reply{.type = redis::RespType::array};
  for (const Bytes& item : items) reply.items.push_back(text_reply(item));
  return reply;
}

}  // namespace

RespValue integer_reply(int64_t value) { return {.type = redis::RespType::integer, .integer = value}; }
RespValue text_reply(Bytes text) { return {.type = redis::RespType::text, .text = std::move(text)}; }

Result<int64_t> parse_integer(std::string_view word) {
  int64_t value = 0;
  const auto [end, error] = std::from_chars(word.data(), word.data() + word.size(), value);
  if (error != std::errc() || end != word.data() + word.size()) {
    return invalid_list_call("value is not an integer or out of range");
  }
  return value;
}

Result<ListValue> ListValue::parse(const Bytes& bytes) {
  ListValue list;
  for (size_t at = 0; at < bytes.size();) {
    uint32_t size = 0;
    if (bytes.size() - at < sizeof size) return fail(ErrorCode::invalid_data, "stored list is truncated");
    std::memcpy(&size, bytes.data() + at, sizeof size);
    at += sizeof size;
    if (bytes.size() - at < size) return fail(ErrorCode::invalid_data, "stored list is truncated");
    list.items_.push_back(bytes.slice(at, size));
    at += size;
  }
  return list;
}

std::string ListValue::text() const {
  std::string out;
  for (const Bytes& item : items_) {
    const auto size = static_cast<uint32_t>(item.size());
    out.append(reinterpret_cast<const char*>(&size), sizeof size).append(item.view());
  }
  return out;
}

std::pair<size_t, size_t> ListValue::range(int64_t first, int64_t last) const {
  const auto size = static_cast<int64_t>(items_.size());
  if (first < 0) first = std::max<int64_t>(first + size, 0);
  if (last < 0) last += size;
  last = std::min(last, size - 1);
  if (first > last) return {0, 0};
  return {static_cast<size_t>(first), static_cast<size_t>(last) + 1};
}

RespValue ListValue::pop(bool right) {
  if (items_.empty()) return {};
  const auto at = right ? items_.end() - 1 : items_.begin();
  RespValue reply = text_reply(std::move(*at));
  items_.erase(at);
  return reply;
}

// LPOP key [count], or RPOP key [count]
Result<RespValue> ListValue::pop_many(const Words& words, bool right) {
  if (words.size() < 3) return pop(right);
  const auto count = parse_integer(words[2]);
  if (!count || *count < 0) return invalid_list_call("value is out of range, must be positive");
  if (items_.empty()) return RespValue();
  RespValue reply{.type = redis::RespType::array};
  for (int64_t i = 0; i < *count && !items_.empty(); ++i) reply.items.push_back(pop(right));
  return reply;
}

// LSET key index item
Result<RespValue> ListValue::set(const Words& words) {
  const auto index = parse_integer(words[2]);
  if (!index) return std::unexpected(index.error());
  if (items_.empty()) return invalid_list_call("no such key");
  const auto [first, end] = range(*index, *index);
  // The second test is `-index > size`, written so that INT64_MIN does not overflow.
  if (first == end || (*index < 0 && static_cast<size_t>(-(*index + 1)) >= items_.size())) {
    return invalid_list_call("index out of range");
  }
  items_[first] = Bytes::copy(words[3]);
  return integer_reply(1);  // instead of OK; see apply()
}

// LTRIM key first last
Result<RespValue> ListValue::trim(const Words& words) {
  const auto first = parse_integer(words[2]);
  const auto last = parse_integer(words[3]);
  if (!first || !last) return std::unexpected(first ? last.error() : first.error());
  const auto [begin, end] = range(*first, *last);
  items_ =
      std::vector<Bytes>(items_.begin() + static_cast<ptrdiff_t>(begin), items_.begin() + static_cast<ptrdiff_t>(end));
  return integer_reply(1);  // instead of OK; see apply()
}

// LREM key count item. Removes up to |count| equal items, from the tail if `count` is negative; 0 removes all of them.
Result<RespValue> ListValue::remove(const Words& words) {
  const auto count = parse_integer(words[2]);
  if (!count) return std::unexpected(count.error());
  if (*count < 0) std::ranges::reverse(items_);
  const uint64_t max_removed =
      *count == 0 ? items_.size() : static_cast<uint64_t>(std::abs(std::max(*count, -INT64_MAX)));
  uint64_t removed = 0;
  std::vector<Bytes> kept;
  for (Bytes& item : items_) {
    if (removed < max_removed && item.view() == words[3]) {
      ++removed;
    } else {
      kept.push_back(std::move(item));
    }
  }
  items_ = std::move(kept);
  if (*count < 0) std::ranges::reverse(items_);
  return integer_reply(static_cast<int64_t>(removed));
}

// LINSERT key BEFORE|AFTER pivot item
Result<RespValue> ListValue::insert(const Words& words) {
  if (items_.empty()) return integer_reply(0);
  const auto pivot = std::ranges::find(items_, words[3], &Bytes::view);
  if (pivot == items_.end()) return integer_reply(-1);
  items_.insert(words[2] == "AFTER" ? pivot + 1 : pivot, Bytes::copy(words[4]));
  return integer_reply(static_cast<int64_t>(items_.size()));
}

Result<RespValue> ListValue::apply(const Words& words) {
  const std::string_view name = words[0];
  if (name == "LPUSH" || name == "RPUSH") {
    for (const std::string_view item : std::span(words).subspan(2)) push(name == "RPUSH", Bytes::copy(item));
    return integer_reply(static_cast<int64_t>(items_.size()));
  }
  if (name == "LPOP" || name == "RPOP") return pop_many(words, name == "RPOP");
  if (name == "LLEN") return integer_reply(static_cast<int64_t>(items_.size()));
  if (name == "LSET") return set(words);
  if (name == "LTRIM") return trim(words);
  if (name == "LREM") return remove(words);
  if (name == "LINSERT") return insert(words);
  if (name != "LRANGE" && name != "LINDEX") return fail(ErrorCode::not_supported, std::string(name));
  // LRANGE key first last, or LINDEX key index, which is handled as the range from `index` to `index`.
  const auto first = parse_integer(words[2]);
  const auto last = parse_integer(words.back());
  if (!first || !last) return std::unexpected(first ? last.error() : first.error());
  const auto [begin, end] = range(*first, *last);
  // `-first > size`, written so that INT64_MIN does not overflow.
  const bool before_first = *first < 0 && static_cast<size_t>(-(*first + 1)) >= items_.size();
  if (name == "LINDEX") return begin == end || before_first ? RespValue() : text_reply(items_[begin]);
  return array_reply(std::span(items_).subspan(begin, end - begin));
}

}  // namespace ragfs::openviking
