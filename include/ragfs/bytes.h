// Bytes: an immutable, reference-counted slice of memory, for passing file contents and cache objects without copying.
//
// A memory hit returns a Bytes that pins the cache entry, so it stays valid after eviction. To build contents, fill a
// std::string or a ByteBuffer and convert it. Functions that allocate throw std::bad_alloc, as the standard library
// does.
// Thread safety: different Bytes objects may share a buffer across threads. A single object is not synchronized.
#pragma once

#include <atomic>
#include <cstddef>
#include <cstdint>
#include <string>
#include <string_view>
#include <utility>

namespace ragfs {

// The intrusive reference count of the memory behind a Bytes. A cache entry derives from it, so pinning the entry is
// one atomic increment. The count starts at 1.
class BytesOwner {
 public:
  // Frees the owner. Runs on the thread that drops the last reference and must not block.
  using Release = void (*)(BytesOwner*) noexcept;
  explicit BytesOwner(Release release) : release_(release) {}
  BytesOwner(const BytesOwner&) = delete;
  BytesOwner& operator=(const BytesOwner&) = delete;

  // The caller must already hold a reference.
  void add_ref() noexcept { refs_.fetch_add(1, std::memory_order_relaxed); }
  // Adds a reference unless the count is 0. For an owner that was found in an index without holding a lock.
  bool try_add_ref() noexcept {
    uint32_t seen = refs_.load(std::memory_order_relaxed);
    while (seen != 0) {
      if (refs_.compare_exchange_weak(seen, seen + 1, std::memory_order_acquire, std::memory_order_relaxed))
        return true;
    }
    return false;
  }
  void drop_ref() noexcept {
    // acq_rel: other holders' accesses to the memory happen before its release.
    if (refs_.fetch_sub(1, std::memory_order_acq_rel) == 1) release_(this);
  }
  uint32_t refs() const noexcept { return refs_.load(std::memory_order_relaxed); }

  // One word that stays with the buffer, initially 0. The cache stores the log position of its last validation here.
  std::atomic<uint64_t>& user_data() noexcept { return user_data_; }

 protected:
  ~BytesOwner() = default;

  // Reuses an owner whose count is 0 (zeroed memory qualifies) while try_add_ref() may run concurrently. Sets the count
  // to 1. Earlier writes to the memory are visible to any thread that then adds a reference.
  void reinitialize(Release release) noexcept {
    user_data_.store(0, std::memory_order_relaxed);
    release_ = release;
    refs_.store(1, std::memory_order_release);
  }

 private:
  std::atomic<uint64_t> user_data_{0};
  Release release_;
  std::atomic<uint32_t> refs_{1};
};

class Bytes {
 public:
  Bytes() noexcept = default;
  Bytes(const Bytes& other) noexcept : data_(other.data_), size_(other.size_), owner_(other.owner_) {
    if (owner_ != nullptr) owner_->add_ref();
  }
  Bytes(Bytes&& other) noexcept
      : data_(std::exchange(other.data_, nullptr)),
        size_(std::exchange(other.size_, 0)),
        owner_(std::exchange(other.owner_, nullptr)) {}
  Bytes& operator=(Bytes other) noexcept {
    swap(other);
    return *this;
  }
  ~Bytes() {
    if (owner_ != nullptr) owner_->drop_ref();
  }

  static Bytes copy(std::string_view text);
  // Takes ownership of `text` without copying its characters.
  static Bytes from_string(std::string text);
  // Wraps memory that `owner` keeps alive. The caller transfers one reference to the result.
  static Bytes adopt(const char* data, size_t size, BytesOwner* owner) noexcept { return Bytes(data, size, owner); }
  // Wraps memory that outlives the result and all its copies, such as a string literal.
  static Bytes from_static(std::string_view text) noexcept { return Bytes(text.data(), text.size(), nullptr); }

  // data() and view() are valid while any Bytes refers to the buffer. The data is not NUL-terminated.
  const char* data() const noexcept { return data_; }
  size_t size() const noexcept { return size_; }
  bool empty() const noexcept { return size_ == 0; }
  std::string_view view() const noexcept { return {data_, size_}; }
  std::string str() const { return std::string(view()); }

  // Returns up to `size` bytes at `offset`, sharing the buffer. The result is empty if `offset` is past the end.
  Bytes slice(size_t offset, size_t size = SIZE_MAX) const& noexcept;
  // The same, but moves this object's reference instead of adding one.
  Bytes slice(size_t offset, size_t size = SIZE_MAX) && noexcept;

  // Drops the first `size` bytes from this slice. Requires `size <= size()`.
  void remove_prefix(size_t size) noexcept {
    data_ += size;
    size_ -= size;
  }

  // Returns BytesOwner::user_data(), or nullptr if the memory has no owner.
  std::atomic<uint64_t>* user_data() const noexcept { return owner_ == nullptr ? nullptr : &owner_->user_data(); }

  void swap(Bytes& other) noexcept {
    std::swap(data_, other.data_);
    std::swap(size_, other.size_);
    std::swap(owner_, other.owner_);
  }
  friend bool operator==(const Bytes& a, const Bytes& b) noexcept { return a.view() == b.view(); }

 private:
  Bytes(const char* data, size_t size, BytesOwner* owner) noexcept : data_(data), size_(size), owner_(owner) {}

  const char* data_ = nullptr;
  size_t size_ = 0;
  BytesOwner* owner_ = nullptr;
};

// A writable buffer that is filled once and then converted to Bytes without a copy. Not synchronized.
class ByteBuffer {
 public:
  // Allocates uninitialized memory. The capacity may be 0.
  explicit ByteBuffer(size_t capacity_bytes);
  ByteBuffer(ByteBuffer&& other) noexcept : owner_(std::exchange(other.owner_, nullptr)), capacity_(other.capacity_) {}
  ByteBuffer(const ByteBuffer&) = delete;
  ByteBuffer& operator=(const ByteBuffer&) = delete;
  ByteBuffer& operator=(ByteBuffer&&) = delete;
  ~ByteBuffer();

  char* data() noexcept;
  size_t capacity() const noexcept { return capacity_; }
  // Transfers the first `size` bytes, at most capacity(), to the result. The buffer must not be used afterwards.
  Bytes take(size_t size) && noexcept;

 private:
  struct Block;
  Block* owner_;
  size_t capacity_;
};

}  // namespace ragfs
