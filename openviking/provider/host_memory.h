// HostMemory: copies results into memory from the allocator of OpenViking (the host), as provider_api.h requires.
//
// copy_out() returns false if an allocation fails, and then leaves nothing allocated. After a success, the host owns
// the memory and frees it.
// Thread-safety: immutable.
#pragma once

#include <cstring>
#include <optional>
#include <span>
#include <string_view>
#include <type_traits>

#include "ragfs/bytes.h"
#include "ragfs/clients/dynamic/provider_api.h"
#include "ragfs/clients/redis/resp_value.h"

namespace ragfs::openviking {

class HostMemory {
 public:
  explicit HostMemory(const Host& host) : alloc_(host.alloc), dealloc_(host.dealloc) {}

  bool copy_out(std::string_view bytes, Buffer& out) const {
    out = {};
    if (bytes.empty()) return true;
    out.data = alloc_(bytes.size(), 1);
    if (out.data == nullptr) return false;
    std::memcpy(out.data, bytes.data(), bytes.size());
    out.size = bytes.size();
    return true;
  }
  bool copy_out(const Bytes& bytes, Buffer& out) const { return copy_out(bytes.view(), out); }
  bool copy_out(const std::optional<Bytes>& bytes, OptionalBuffer& out) const {
    out = {};
    if (!bytes) return true;
    if (!copy_out(bytes->view(), out.value)) return false;
    out.present = 1;
    return true;
  }
  bool copy_out(const redis::RespValue& reply, ScriptValue& out) const {
    ScriptValue value{};
    if (reply.type == redis::RespType::integer) {
      value = {.integer = reply.integer, .kind = kScriptInteger};
    } else if (reply.is_array()) {
      Array<ScriptValue> array{};
      if (!copy_out(std::span(reply.items), array)) return false;
      value = {.items = array.items, .item_count = array.size, .kind = kScriptArray};
    } else if (!reply.is_null()) {
      if (!copy_out(reply.text, value.bytes)) return false;
      value.kind = kScriptBytes;
    }
    out = value;
    return true;
  }
  template <typename From, typename Item>
  bool copy_out(std::span<const From> values, Array<Item>& out) const {
    out = {};
    if (values.empty()) return true;
    auto* items = reinterpret_cast<Item*>(alloc_(values.size() * sizeof(Item), alignof(Item)));
    if (items == nullptr) return false;
    for (size_t i = 0; i < values.size(); ++i) {
      if (copy_out(values[i], items[i])) continue;
      while (i > 0) release(items[--i]);
      dealloc_(reinterpret_cast<uint8_t*>(items), values.size() * sizeof(Item), alignof(Item));
      return false;
    }
    out = {items, values.size()};
    return true;
  }

 private:
  void release(Buffer& buffer) const {
    if (buffer.data != nullptr) dealloc_(buffer.data, buffer.size, 1);
  }
  void release(OptionalBuffer& buffer) const { release(buffer.value); }
  void release(ScriptValue& value) const {
    release(value.bytes);
    if (value.items == nullptr) return;
    for (ScriptValue& item : std::span(value.items, value.item_count)) release(item);
    dealloc_(reinterpret_cast<uint8_t*>(value.items), value.item_count * sizeof(ScriptValue), alignof(ScriptValue));
  }

  uint8_t* (*const alloc_)(size_t, size_t);
  void (*const dealloc_)(uint8_t*, size_t, size_t);
};

}  // namespace ragfs::openviking
