#include "ragfs/cache/prefetch/hot_keys_file.h"

#include <fcntl.h>
#include <fmt/format.h>

#include "ragfs/base/random.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/cache/format/sealed_record.h"

namespace ragfs {
namespace {

constexpr uint32_t kHotKeysMagic = 0x48464752;  // "RGFH"
constexpr uint8_t kHotKeysVersion = 1;
constexpr mode_t kHotKeysFileMode = 0600;
constexpr const char* kHotKeysFileName = "hot_keys";
constexpr size_t kMaxHotKeysBytes = 4 << 20;

}  // namespace

std::string encode_hot_keys(const std::vector<HotKeysOfBackend>& backends) {
  FieldWriter body;
  size_t left = HotKeysFile::kMaxKeys;
  body.number(static_cast<uint32_t>(backends.size()));
  for (const HotKeysOfBackend& backend : backends) {
    const size_t count = std::min(left, backend.keys.size());
    left -= count;
    body.number(backend.identity_hash);
    body.number(static_cast<uint32_t>(count));
    for (size_t i = 0; i < count; ++i) {
      body.number(static_cast<uint8_t>(backend.keys[i].kind));
      body.number(backend.keys[i].reads);
      body.text(backend.keys[i].path);
    }
  }
  return seal_record(kHotKeysMagic, kHotKeysVersion, std::move(body).take());
}

std::optional<std::vector<HotKeysOfBackend>> decode_hot_keys(std::string_view text) {
  const std::optional<std::string_view> body = open_record(kHotKeysMagic, kHotKeysVersion, text);
  if (!body) return std::nullopt;
  FieldReader fields(*body);
  std::vector<HotKeysOfBackend> backends;
  size_t all = 0;
  for (auto left = fields.number<uint32_t>(); left > 0 && fields.ok(); --left) {
    HotKeysOfBackend& backend = backends.emplace_back();
    backend.identity_hash = fields.number<uint64_t>();
    for (auto keys = fields.number<uint32_t>(); keys > 0 && fields.ok(); --keys) {
      HotKey key;
      const auto kind = fields.number<uint8_t>();
      key.kind = static_cast<ObjectKind>(kind);
      key.reads = fields.number<uint64_t>();
      key.path = fields.text();
      const bool known = key.kind == ObjectKind::file || key.kind == ObjectKind::listing;
      if (!known || !PathView::is_normal(key.path) || ++all > HotKeysFile::kMaxKeys) return std::nullopt;
      backend.keys.push_back(std::move(key));
    }
  }
  return fields.done() ? std::optional(std::move(backends)) : std::nullopt;
}

std::vector<HotKeysOfBackend> HotKeysFile::read() const {
  PosixFiles& files = directory_.files();
  const Result<OwnedFd> directory = directory_.open();
  if (!directory) return {};
  const OwnedFd fd(files, retry_interrupted([&] {
                     return files.openat(directory->get(), kHotKeysFileName, O_RDONLY | O_NOFOLLOW | O_CLOEXEC, 0);
                   }));
  if (!fd) return {};
  // A larger file is read only in part, so open_record() rejects it as damaged.
  std::string text(kMaxHotKeysBytes, '\0');
  const ssize_t size = pread_fully(files, fd.get(), text.data(), text.size(), 0);
  if (size < 0) return {};
  return decode_hot_keys({text.data(), static_cast<size_t>(size)}).value_or(std::vector<HotKeysOfBackend>());
}

Result<void> HotKeysFile::write(const std::vector<HotKeysOfBackend>& backends) const {
  PosixFiles& files = directory_.files();
  RAGFS_ASSIGN_OR_RETURN(const OwnedFd directory, directory_.open());
  const std::string temp = fmt::format("{}.{}.new", kHotKeysFileName, random_u64());
  const std::string file_path = directory_.path() + "/" + kHotKeysFileName;
  OwnedFd fd(files, retry_interrupted([&] {
               return files.openat(directory.get(), temp.c_str(), O_WRONLY | O_CREAT | O_EXCL | O_CLOEXEC,
                                   kHotKeysFileMode);
             }));
  if (!fd) return std::unexpected(error_from_errno(-fd.get(), file_path));
  int failed = -write_fully(files, fd.get(), encode_hot_keys(backends)).error;
  if (failed == 0) failed = -fd.close();
  if (failed == 0) {
    failed = -retry_interrupted(
        [&] { return files.renameat2(directory.get(), temp.c_str(), directory.get(), kHotKeysFileName, 0); });
  }
  if (failed == 0) return {};
  (void)files.unlinkat(directory.get(), temp.c_str(), 0);
  return std::unexpected(error_from_errno(failed, file_path));
}

}  // namespace ragfs
