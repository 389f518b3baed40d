// HostMemory: copies results into memory from the allocator of OpenViking (the host), as provider_api.h requires.
//
// copy_out() returns false if an allocation fails, and then leaves nothing allocated.
// Thread-safety: immutable.
#pragma once

#include <cstring>
#include <optional>
#include <span>
#include <string_view>
#include <type_traits>

#include "openviking/provider/provider_api.h"
#include "ragfs/bytes.h"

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

  uint8_t* (*const alloc_)(size_t, size_t);
  void (*const dealloc_)(uint8_t*, size_t, size_t);
};

}  // namespace ragfs::openviking
