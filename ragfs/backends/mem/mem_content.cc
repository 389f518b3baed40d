#include "ragfs/backends/mem/mem_content.h"

#include <algorithm>
#include <cstdlib>
#include <cstring>
#include <new>

namespace ragfs {

// A header that is followed in memory by `capacity` bytes. `used` only grows. Once the buffer is shared, it is written
// only under the file system's lock.
struct MemContent::Buffer final : BytesOwner {
  explicit Buffer(size_t capacity_in) : BytesOwner(&Buffer::destroy), capacity(capacity_in) {}
  char* data() noexcept { return reinterpret_cast<char*>(this + 1); }
  static void destroy(BytesOwner* owner) noexcept {
    auto* buffer = static_cast<Buffer*>(owner);
    buffer->~Buffer();
    std::free(buffer);
  }
  const size_t capacity;
  size_t used = 0;
};

Bytes MemContent::read(uint64_t offset, uint64_t size) const noexcept {
  if (offset >= bytes_.size()) return {};
  return bytes_.slice(offset, size == 0 ? SIZE_MAX : size);
}

MemContent::Buffer* MemContent::allocate(uint64_t capacity, uint64_t kept_bytes, uint64_t size) const {
  if (capacity > SIZE_MAX - sizeof(Buffer)) return nullptr;
  void* memory = std::malloc(sizeof(Buffer) + capacity);
  if (memory == nullptr) return nullptr;
  auto* buffer = new (memory) Buffer(capacity);
  if (kept_bytes > 0) std::memcpy(buffer->data(), bytes_.data(), kept_bytes);
  if (size > kept_bytes) std::memset(buffer->data() + kept_bytes, 0, size - kept_bytes);
  buffer->used = size;
  return buffer;
}

void MemContent::adopt(Buffer* buffer) noexcept {
  bytes_ = Bytes::adopt(buffer->data(), buffer->used, buffer);
  buffer_ = buffer;
}

bool MemContent::assign(std::string_view data) {
  Buffer* buffer = allocate(data.size(), 0, 0);
  if (buffer == nullptr) return false;
  if (!data.empty()) std::memcpy(buffer->data(), data.data(), data.size());
  buffer->used = data.size();
  adopt(buffer);
  return true;
}

bool MemContent::append(std::string_view data) {
  if (data.empty()) return true;
  const uint64_t old_size = size();
  // Append in place only if this content ends where the used part ends. Otherwise another MemContent has already
  // appended to the shared buffer, and its bytes would be overwritten.
  const bool in_place =
      buffer_ != nullptr && old_size == buffer_->used && buffer_->capacity - buffer_->used >= data.size();
  Buffer* buffer = buffer_;
  if (in_place) {
    buffer->add_ref();
  } else {
    const uint64_t slack = std::max<uint64_t>(old_size / 2, 64);
    buffer = allocate(old_size + data.size() + slack, old_size, old_size);
    if (buffer == nullptr) return false;
  }
  std::memcpy(buffer->data() + old_size, data.data(), data.size());
  buffer->used = old_size + data.size();
  adopt(buffer);
  return true;
}

bool MemContent::write_at(uint64_t offset, std::string_view data) {
  if (data.empty()) return true;  // like pwrite(), an empty write does not extend the file
  if (offset == size()) return append(data);
  const uint64_t new_size = std::max(size(), offset + data.size());
  Buffer* buffer = allocate(new_size, size(), new_size);
  if (buffer == nullptr) return false;
  std::memcpy(buffer->data() + offset, data.data(), data.size());
  adopt(buffer);
  return true;
}

bool MemContent::resize(uint64_t new_size) {
  if (new_size == size()) return true;
  Buffer* buffer = allocate(new_size, std::min(size(), new_size), new_size);
  if (buffer == nullptr) return false;
  adopt(buffer);
  return true;
}

}  // namespace ragfs
