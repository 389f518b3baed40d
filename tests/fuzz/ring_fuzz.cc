// Checks that a corrupt ring, or a corrupt or truncated ring file, causes no crash and hides no log entry.
#include <unistd.h>

#include <cstdlib>
#include <cstring>
#include <filesystem>
#include <fstream>
#include <memory>

#include "ragfs/coordination/ring.h"
#include "ragfs/coordination/ring_log.h"

namespace {

using ragfs::LogEntry;
using ragfs::LogEntryKind;
using ragfs::Ring;

void require(bool condition) {
  if (!condition) std::abort();
}

// Each 12 bytes are one step: an operation, a 16-bit index, an argument and a word.
void corrupt_memory(const uint8_t* data, size_t size) {
  const auto ring = std::make_unique<Ring>();
  ring->head = 1;
  uint64_t after = 0;
  for (int64_t now_ns = 0; size >= 12; data += 12, size -= 12, now_ns += ragfs::kNsPerMs) {
    const size_t index = data[1] | data[2] << 8;
    uint64_t word = 0;
    std::memcpy(&word, data + 4, sizeof word);
    Ring::Slot& slot = ring->slots[index % Ring::kSlots];
    const int operation = data[0] % 10;
    if (operation == 0) ring->head = word;
    if (operation == 1) ring->in_use = word;
    if (operation == 2) slot.id = word;
    if (operation == 3) slot.count = word;
    if (operation == 4) slot.expires_ns = static_cast<int64_t>(word);
    if (operation == 5) ring->words[index] = word;
    if (operation < 6) continue;
    constexpr LogEntryKind kKinds[] = {LogEntryKind::intent, LogEntryKind::commit, LogEntryKind::mark};
    const LogEntry entry{kKinds[operation % 3], word | 1, std::vector<ragfs::ObjectId>(index % 501), data[3]};
    const auto reply = ring->exchange(after, operation == 9 ? nullptr : &entry, now_ns);
    // A failure must reach the nodes that only load the head.
    require(reply ? reply->head >= after && reply->head == ring->head : ring->head == Ring::kLost);
    if (!reply) return;
    for (const LogEntry& read : reply->entries) {
      require(read.objects.size() <= ragfs::kMaxLogObjects && read.position <= reply->head);
      require(reply->gap || read.position > after);
    }
    after = reply->head;
  }
}

// The first byte is the new size of the file. The others are XORed with its contents, or extend it.
void corrupt_file(const uint8_t* data, size_t size) {
  std::string directory = std::filesystem::temp_directory_path() / "ragfs-ring-fuzz-XXXXXX";
  require(::mkdtemp(directory.data()) != nullptr);
  {
    const auto first = ragfs::open_ring(directory, 1, false).value();
    const std::filesystem::path path = *std::filesystem::directory_iterator(directory);
    std::string bytes(data[0], '\0');
    std::ifstream(path).read(bytes.data(), data[0]);
    for (size_t i = 0; i < bytes.size() && i + 1 < size; ++i) bytes[i] = static_cast<char>(bytes[i] ^ data[i + 1]);
    std::ofstream(path) << bytes;

    const auto second = ragfs::open_ring(directory, 1, false).value();
    const LogEntry mark{LogEntryKind::mark, 7};
    require(second->exchange(1, &mark, {}).has_value());
    // The first node either receives the entry, or learns that it uses another log.
    const size_t received = first->exchange(1, nullptr, {}).value().entries.size();
    require(first->id() == second->id() ? received == 1 : received == 0 && first->is_replaced());
  }
  require(::rmdir(directory.c_str()) == 0);
}

}  // namespace

extern "C" int LLVMFuzzerTestOneInput(const uint8_t* data, size_t size) {
  if (size < 2) return 0;
  (data[0] % 2 == 0 ? corrupt_memory : corrupt_file)(data + 1, size - 1);
  return 0;
}
