// ListValue: a list as one value, and the list commands of Redis on it.
//
// For: providers that know keys and bytes only. Each command reads and writes the whole list: good for the short lists
// of a queue, not for long ones. Thread-safety: a value of its caller.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "openviking/provider/commands.h"

namespace ragfs::openviking {

class ListValue {
 public:
  ListValue() = default;
  // The items refer to `bytes`, which they keep. Errors: invalid_data.
  static Result<ListValue> parse(const Bytes& bytes);
  std::string text() const;
  bool empty() const { return items_.empty(); }

  // Every list command but LMOVE. Errors: invalid_argument, in the words of Redis.
  Result<RespValue> apply(const Words& words);
  RespValue pop(bool right);  // null when there is none
  void push(bool right, Bytes item) { items_.insert(right ? items_.end() : items_.begin(), std::move(item)); }

 private:
  // Redis's indexes: from 0, or from -1 at the end; what they say is clipped to the list.
  std::pair<size_t, size_t> range(int64_t first, int64_t last) const;
  Result<RespValue> pop_many(const Words& words, bool right);
  Result<RespValue> set(const Words& words);
  Result<RespValue> trim(const Words& words);
  Result<RespValue> remove(const Words& words);
  Result<RespValue> insert(const Words& words);

  std::vector<Bytes> items_;
};

RespValue integer_answer(int64_t value);
RespValue text_answer(Bytes text);
// Errors: invalid_argument `value is not an integer or out of range`.
Result<int64_t> integer_in(std::string_view word);

}  // namespace ragfs::openviking
