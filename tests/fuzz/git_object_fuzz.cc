// Checks that decoding a loose Git object and parsing it as a commit or tree do not crash, that only content with the
// requested ID is accepted, and that encoding round-trips. The input is used both as stored and as decompressed data.
#include <zlib.h>

#include <cstdlib>
#include <string>
#include <string_view>

#include "openviking/snapshots/git_objects.h"

namespace {

namespace ov = ragfs::openviking;

constexpr uint64_t kMaxObjectBytes = 1 << 20;

void require(bool condition) {
  if (!condition) std::abort();
}

std::string compressed(std::string_view plain) {
  uLongf size = ::compressBound(plain.size());
  std::string stored(size, '\0');
  require(::compress(reinterpret_cast<Bytef*>(stored.data()), &size, reinterpret_cast<const Bytef*>(plain.data()),
                     plain.size()) == Z_OK);
  stored.resize(size);
  return stored;
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  const std::string bytes(reinterpret_cast<const char*>(data), size);
  const ov::Oid other_oid(ov::kOidDigits, '1');
  require(!ov::decode_loose_object(other_oid, bytes, kMaxObjectBytes));

  // "TYPE SIZE\0DATA". The fuzzer cannot guess an ID, so it is computed here.
  const ov::GitObject object{bytes.substr(0, bytes.find(' ')), bytes.substr(bytes.find('\0') + 1)};
  const ov::ClientResult<ov::Oid> oid = ov::hash_object(object.type, object.data);
  const ov::ClientResult<ov::GitObject> decoded =
      ov::decode_loose_object(oid.value_or(other_oid), compressed(bytes), kMaxObjectBytes);
  require(!decoded || (oid && decoded->data == object.data));
  if (object.type != "blob" && object.type != "tree" && object.type != "commit") return 0;

  (void)ov::parse_commit(object).has_value();
  if (const ov::ClientResult<ov::GitTree> tree = ov::parse_tree(object)) (void)ov::encode_tree(*tree).has_value();
  if (!oid) return 0;  // newer versions of libgit2 hash only valid commits and trees
  const std::string stored = ov::encode_loose_object(object.type, object.data).value();
  require(ov::decode_loose_object(*oid, stored, object.data.size()).value().data == object.data);
  require(object.data.empty() || !ov::decode_loose_object(*oid, stored, object.data.size() - 1));
  require(!ov::decode_loose_object(other_oid, stored, kMaxObjectBytes));
  require(!ov::decode_loose_object(*oid, std::string_view(stored).substr(0, size % stored.size()), kMaxObjectBytes));
  return 0;
}
