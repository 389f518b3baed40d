#include "ragfs/mirror/pairing_table.h"

#include <algorithm>

#include "ragfs/base/hash.h"
#include "ragfs/base/result_macros.h"
#include "ragfs/mirror/record_file.h"

namespace ragfs {
namespace {

constexpr std::string_view kPairingFormat = "ragfs-pairings 1";
constexpr size_t kMaxPairings = 256;

}  // namespace

Result<PairingTable> PairingTable::decode(std::string_view bytes) {
  RAGFS_ASSIGN_OR_RETURN(const RecordFile file, RecordFile::decode(bytes, kPairingFormat));
  if (file.numbers.size() % 3 != 0 || !file.texts.empty()) return fail_damaged_record();
  PairingTable table;
  for (size_t i = 0; i < file.numbers.size(); i += 3) {
    table.pairings_.push_back({file.numbers[i], file.numbers[i + 1], file.numbers[i + 2]});
  }
  return table;
}

std::string PairingTable::encode() const {
  RecordFile file;
  for (const Pairing& pairing : pairings_) {
    file.numbers.push_back(pairing.backup_id);
    file.numbers.push_back(pairing.name_hash);
    file.numbers.push_back(pairing.generation);
  }
  return file.encode(kPairingFormat);
}

bool PairingTable::has_name(std::string_view name) const {
  return std::ranges::count(pairings_, hash64(name), &Pairing::name_hash) > 0;
}

uint64_t PairingTable::generation(uint64_t backup_id) const {
  const auto found = std::ranges::find(pairings_, backup_id, &Pairing::backup_id);
  return found == pairings_.end() ? 0 : found->generation;
}

uint64_t PairingTable::raise_generation(uint64_t backup_id, std::string_view name) {
  const uint64_t raised = generation(backup_id) + 1;
  std::erase_if(pairings_, [&](const Pairing& pairing) { return pairing.backup_id == backup_id; });
  if (pairings_.size() >= kMaxPairings) pairings_.erase(pairings_.begin());
  pairings_.push_back({backup_id, hash64(name), raised});
  return raised;
}

}  // namespace ragfs
