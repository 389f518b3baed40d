// ListValue: a Redis list encoded as a single value, for providers that store only byte strings.
//
// Every command reads and writes the whole list, so it suits only short lists.
// Thread-safety: not synchronized.
#pragma once

#include <string>
#include <string_view>
#include <vector>

#include "openviking/provider/commands.h"

namespace ragfs::openviking {

class ListValue {
 public:
  ListValue() = default;
  // The items share the buffer of `bytes`. Errors: invalid_data.
  static Result<ListValue> parse(const Bytes& bytes);
  // Encodes the list for parse(): each item is a native-endian uint32 length followed by its bytes.
  std::string text() const;
  bool empty() const { return items_.empty(); }

  // Runs any list command except LMOVE. `words` must meet the requirements of Commands::run(). LSET and LTRIM return
  // the integer 1 where Redis returns OK; their callers ignore the reply.
  // Errors: invalid_argument, with Redis's messages; not_supported for any other command.
  Result<RespValue> apply(const Words& words);
  RespValue pop(bool right);  // returns null if the list is empty
  void push(bool right, Bytes item) { items_.insert(right ? items_.end() : items_.begin(), std::move(item)); }

 private:
  // Converts Redis's inclusive indexes (negative ones count from the end) to a half-open range within the list.
  std::pair<size_t, size_t> range(int64_t first, int64_t last) const;
  Result<RespValue> pop_many(const Words& words, bool right);
  Result<RespValue> set(const Words& words);
  Result<RespValue> trim(const Words& words);
  Result<RespValue> remove(const Words& words);
  Result<RespValue> insert(const Words& words);

  std::vector<Bytes> items_;
};

RespValue integer_reply(int64_t value);
RespValue text_reply(Bytes text);
// Errors: invalid_argument `value is not an integer or out of range`.
Result<int64_t> parse_integer(std::string_view word);

}  // namespace ragfs::openviking
