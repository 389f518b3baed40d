#include "ragfs/clients/redis/resp_parser.h"

#include <hiredis/hiredis.h>

#include <algorithm>
#include <charconv>
#include <cstring>
#include <string>
#include <utility>

namespace ragfs::redis {
namespace {

constexpr size_t kReceiveBufferBytes = 32 << 10;
// For smaller strings, copying is cheaper than a separate recv() call.
constexpr size_t kLargeStringBytes = 12 << 10;
// An array header alone must not cause a large allocation.
constexpr size_t kMaxReservedElements = 1024;
constexpr std::string_view kCrlf = "\r\n";

constexpr const char* kNotResp2 = "RESP3 types are not supported";
constexpr const char* kLineTooLong = "line is too long";
constexpr const char* kMissingCrlf = "missing CRLF";
constexpr const char* kStringTooLarge = "bulk string or reply is too large";

// Returns the REDIS_REPLY_* type of the element that the reader has started.
int current_element_type(const redisReader& reader) {
#if HIREDIS_MAJOR >= 1
  return reader.task[reader.ridx]->type;
#else
  return reader.rstack[reader.ridx].type;
#endif
}

}  // namespace

// Makes hiredis build RespValue objects instead of redisReply objects.
struct RespParser::Callbacks : redisReplyObjectFunctions {
  using Task = const redisReadTask*;
  static RespParser& parser(Task task) { return *static_cast<RespParser*>(task->privdata); }

  Callbacks() : redisReplyObjectFunctions{} {
    createString = [](Task task, char* text, size_t size) -> void* {
      return parser(task).add_string(*task, {text, size});
    };
    // The count is an int in hiredis 0.14 and a size_t in 1.x.
    createArray = [](Task task, auto count) -> void* {
      return parser(task).add_array(*task, static_cast<size_t>(count));
    };
    createInteger = [](Task task, long long number) -> void* {
      RespValue* value = parser(task).add_element(*task, RespType::integer);
      value->integer = number;
      return value;
    };
    createNil = [](Task task) -> void* {
      if (task->type != REDIS_REPLY_STRING && task->type != REDIS_REPLY_ARRAY) return parser(task).reject(kNotResp2);
      return parser(task).add_element(*task, RespType::null);
    };
#if HIREDIS_MAJOR >= 1
    createDouble = [](Task task, double, char*, size_t) -> void* { return parser(task).reject(kNotResp2); };
    createBool = [](Task task, int) -> void* { return parser(task).reject(kNotResp2); };
#endif
    freeObject = [](void*) {};  // reply_ owns all elements
  }

  static redisReader* create_reader() {
    static Callbacks callbacks;  // never modified, but hiredis takes a non-const pointer
    return redisReaderCreateWithFunctions(&callbacks);
  }
};

RespParser::RespParser(RespLimits limits)
    : limits_(limits),
      buffer_(std::make_unique_for_overwrite<char[]>(kReceiveBufferBytes)),
      reader_(Callbacks::create_reader()) {
  if (reader_ == nullptr) {
    reject("out of memory");
    return;
  }
  reader_->privdata = this;
  reader_->maxbuf = 0;  // keep the reader's buffer between replies; large strings never enter it
}

RespParser::~RespParser() {
  if (reader_ != nullptr) redisReaderFree(reader_);
}

std::span<char> RespParser::space() {
  if (large_) return std::span(large_->buffer.data(), large_->buffer.capacity()).subspan(large_->filled);
  return {buffer_.get(), kReceiveBufferBytes};
}

// If redisReaderFeed() fails, the next redisReaderGetReply() reports the error.
void RespParser::commit(size_t count) {
  if (large_) {
    large_->filled += count;
  } else if (error_ == nullptr) {
    redisReaderFeed(reader_, buffer_.get(), count);
  }
}

Result<std::optional<RespValue>> RespParser::next() {
  if (large_) {
    if (large_->filled < large_->buffer.capacity()) return std::nullopt;
    // The reader has seen only the "$" of this string. Let it complete an empty string; add_string() substitutes
    // large_.
    constexpr std::string_view kEmptyString = "0\r\n\r\n";
    redisReaderFeed(reader_, kEmptyString.data(), kEmptyString.size());
  }
  void* complete = nullptr;
  if (error_ == nullptr && redisReaderGetReply(reader_, &complete) != REDIS_OK) reject(reader_->errstr);
  if (error_ == nullptr && complete == nullptr) check_incomplete_element();
  if (error_ != nullptr) {
    large_.reset();
    return fail(ErrorCode::invalid_data, std::string("invalid RESP reply: ") + error_);
  }
  if (complete == nullptr) return std::nullopt;
  nested_elements_ = 0;
  bulk_bytes_ = 0;
  return std::optional(std::exchange(reply_, {}));
}

// The reader has consumed the type byte. It leaves the rest of an element in its buffer until all of it has arrived.
void RespParser::check_incomplete_element() {
  const std::string_view pending(reader_->buf + reader_->pos, reader_->len - reader_->pos);
  const size_t newline = pending.find('\n');
  if (newline == std::string_view::npos) {
    if (1 + pending.size() >= limits_.max_line_bytes) reject(kLineTooLong);  // 1 for the type byte
    return;
  }
  // Only a bulk string continues after its first line. The reader has already validated the length in that line.
  const std::string_view header = pending.substr(0, newline + 1);
  if (!header.ends_with(kCrlf) || current_element_type(*reader_) != REDIS_REPLY_STRING) {
    reject(header.ends_with(kCrlf) ? kNotResp2 : kMissingCrlf);
    return;
  }
  size_t size = SIZE_MAX;
  std::from_chars(header.data(), header.data() + header.size(), size);
  if (!bulk_fits(size)) {
    reject(kStringTooLarge);
  } else if (size >= kLargeStringBytes) {
    const std::string_view received = pending.substr(header.size());
    large_.emplace(LargeString{ByteBuffer(size + kCrlf.size()), received.size()});
    std::memcpy(large_->buffer.data(), received.data(), received.size());
    reader_->pos = reader_->len;  // discards the length line and the content from the reader
  }
}

bool RespParser::bulk_fits(size_t size) const {
  return size <= limits_.max_bulk_bytes && size <= limits_.max_reply_bytes - bulk_bytes_;
}

// Keeps the first reason, because hiredis reports every failed callback as "Out of memory".
std::nullptr_t RespParser::reject(const char* reason) {
  if (error_ == nullptr) error_ = reason;
  return nullptr;
}

// The reader keeps a pointer to an unfinished array. It stays valid because the array's parent cannot grow meanwhile.
RespValue* RespParser::add_element(const redisReadTask& task, RespType type) {
  RespValue& value = task.parent == nullptr ? reply_ : static_cast<RespValue*>(task.parent->obj)->items.emplace_back();
  value.type = type;
  return &value;
}

RespValue* RespParser::add_string(const redisReadTask& task, std::string_view text) {
  RespType type = RespType::text;
  if (task.type == REDIS_REPLY_STRING) {
    if (large_) text = {large_->buffer.data(), large_->buffer.capacity() - kCrlf.size()};
    if (!bulk_fits(text.size())) return reject(kStringTooLarge);
    // hiredis waits for the two bytes after the content, but does not check them.
    if (std::string_view(text.data() + text.size(), kCrlf.size()) != kCrlf) return reject(kMissingCrlf);
    bulk_bytes_ += text.size();
  } else if (task.type == REDIS_REPLY_STATUS || task.type == REDIS_REPLY_ERROR) {
    if (1 + text.size() + kCrlf.size() > limits_.max_line_bytes) return reject(kLineTooLong);
    if (text.contains('\n')) return reject(kMissingCrlf);
    type = task.type == REDIS_REPLY_STATUS ? RespType::status : RespType::error;
  } else {
    return reject(kNotResp2);
  }
  RespValue* value = add_element(task, type);
  value->text = large_ ? std::move(large_->buffer).take(text.size()) : Bytes::copy(text);
  large_.reset();
  return value;
}

RespValue* RespParser::add_array(const redisReadTask& task, size_t count) {
  if (task.type != REDIS_REPLY_ARRAY) return reject(kNotResp2);
  size_t depth = 1;
  for (const redisReadTask* outer = task.parent; outer != nullptr; outer = outer->parent) ++depth;
  if (depth > limits_.max_depth) return reject("arrays are nested too deeply");
  nested_elements_ += count;
  // The outermost array counts as one element too.
  if (1 + nested_elements_ > limits_.max_elements) return reject("too many elements");
  RespValue* value = add_element(task, RespType::array);
  value->items.reserve(std::min(count, kMaxReservedElements));
  return value;
}

}  // namespace ragfs::redis
