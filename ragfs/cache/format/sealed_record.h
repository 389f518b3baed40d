// The framing of small records in files: magic number, version, length and checksum.
//
// To "seal" a record is to add this framing; nothing is encrypted.
// The file of hot keys uses this framing (docs/internals/formats.md, "Hot keys").
// Callers treat a damaged or unknown record like a missing one.
// Thread-safety: the functions are pure. FieldWriter and FieldReader are not thread-safe.
#pragma once

#include <cstdint>
#include <cstring>
#include <optional>
#include <string>
#include <string_view>
#include <type_traits>

namespace ragfs {

// Returns a header (magic number, version, length and checksum) followed by `body`, which must be smaller than 4 GiB.
// `magic` identifies the record type.
std::string seal_record(uint32_t magic, uint8_t version, std::string_view body);
// Returns a view of the body, or nullopt if `text` is damaged or has another magic number or version.
std::optional<std::string_view> open_record(uint32_t magic, uint8_t version, std::string_view text);

// Appends fixed-width little-endian integers and length-prefixed strings to a buffer.
class FieldWriter {
 public:
  template <typename T>
  void number(T value) {
    static_assert(std::is_integral_v<T>);
    text_.append(reinterpret_cast<const char*>(&value), sizeof value);
  }
  // Appends `value` after its 16-bit length. A longer string is truncated to 65,535 bytes.
  void text(std::string_view value) {
    const std::string_view cut = value.substr(0, UINT16_MAX);
    number(static_cast<uint16_t>(cut.size()));
    text_.append(cut);
  }
  size_t size() const { return text_.size(); }
  std::string take() && { return std::move(text_); }

 private:
  std::string text_;
};

// Parses a FieldWriter's output. After a read past the end, ok() is false and all reads return 0 or an empty string.
class FieldReader {
 public:
  explicit FieldReader(std::string_view text) : rest_(text) {}
  template <typename T>
  T number() {
    static_assert(std::is_integral_v<T>);
    T value = 0;
    if (rest_.size() < sizeof value) {
      fail();
      return 0;
    }
    std::memcpy(&value, rest_.data(), sizeof value);
    rest_.remove_prefix(sizeof value);
    return value;
  }
  std::string_view text() {
    const auto size = number<uint16_t>();
    if (rest_.size() < size) {
      fail();
      return {};
    }
    const std::string_view value = rest_.substr(0, size);
    rest_.remove_prefix(size);
    return value;
  }
  bool ok() const { return ok_; }
  bool done() const { return ok_ && rest_.empty(); }

 private:
  void fail() {
    ok_ = false;
    rest_ = {};
  }
  std::string_view rest_;
  bool ok_ = true;
};

}  // namespace ragfs
