#include "ragfs/coordination/epoch/epoch_record.h"

#include <fmt/format.h>
#include <gtest/gtest.h>

#include "ragfs/base/hash.h"

namespace ragfs {
namespace {

std::string with_record_checksum(std::string_view fields) { return fmt::format("{}{:016x}\n", fields, hash64(fields)); }

TEST(EpochRecordFormat, IsStable) {
  const EpochRecord record{0xab, true, 0xcd, LogKind::redis, "id", 10, 2, 1'700'000'000};
  const std::string bytes =
      with_record_checksum("ragfs-epoch 1 00000000000000ab pending 00000000000000cd redis id 10 2 1700000000 ");
  EXPECT_EQ(encode_epoch_record(record), bytes);
  EXPECT_EQ(decode_epoch_record(bytes), record);
}

TEST(EpochRecordFormat, RejectsInvalidFieldsWithAValidChecksum) {
  for (const char* fields : {
           "ragfs-epoch 2 00000000000000ab active 00000000000000cd redis id 10 2 3 ",
           "ragfs-epoch 1 00000000000000ab closed 00000000000000cd redis id 10 2 3 ",
           "ragfs-epoch 1 00000000000000ab active 00000000000000cd etcd id 10 2 3 ",
           "ragfs-epoch 1 00000000000000ab active 00000000000000cd redis  10 2 3 ",
           "ragfs-epoch 1 00000000000000ab active 00000000000000cd redis id -1 2 3 ",
           "ragfs-epoch 1 00000000000000ab active 00000000000000cd redis id 60001 2 3 ",
       }) {
    EXPECT_FALSE(decode_epoch_record(with_record_checksum(fields))) << fields;
  }
}

}  // namespace
}  // namespace ragfs
