// HostMemory: results in memory of the host, as the C interface wants them.
//
// give() returns false when the host has no memory; nothing of it is left allocated then. Not for: reading inputs.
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

  bool give(std::string_view bytes, Buffer& out) const {
    out = {};
    if (bytes.empty()) return true;
    out.data = alloc_(bytes.size(), 1);
    if (out.data == nullptr) return false;
    std::memcpy(out.data, bytes.data(), bytes.size());
    out.size = bytes.size();
    return true;
  }
  bool give(const Bytes& bytes, Buffer& out) const { return give(bytes.view(), out); }
  bool give(const std::optional<Bytes>& bytes, OptionalBuffer& out) const {
    out = {};
    if (!bytes) return true;
    if (!give(bytes->view(), out.value)) return false;
    out.present = 1;
    return true;
  }
  template <typename From, typename Item>
  bool give(std::span<const From> all, Array<Item>& out) const {
    out = {};
    if (all.empty()) return true;
    auto* items = reinterpret_cast<Item*>(alloc_(all.size() * sizeof(Item), alignof(Item)));
    if (items == nullptr) return false;
    for (size_t i = 0; i < all.size(); ++i) {
      if (give(all[i], items[i])) continue;
      while (i > 0) take_back(items[--i]);
      dealloc_(reinterpret_cast<uint8_t*>(items), all.size() * sizeof(Item), alignof(Item));
      return false;
    }
    out = {items, all.size()};
    return true;
  }

 private:
  void take_back(Buffer& buffer) const {
    if (buffer.data != nullptr) dealloc_(buffer.data, buffer.size, 1);
  }
  void take_back(OptionalBuffer& buffer) const { take_back(buffer.value); }

  uint8_t* (*const alloc_)(size_t, size_t);
  void (*const dealloc_)(uint8_t*, size_t, size_t);
};

}  // namespace ragfs::openviking
