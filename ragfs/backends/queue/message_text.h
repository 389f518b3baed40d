// Serializes queue messages in the format of upstream RAGFS, so that both implementations can share a store: JSON
// {"id", "data": [bytes], "timestamp": RFC 3339}.
//
// Thread-safety: pure functions.
#pragma once

#include <string>
#include <string_view>

#include "ragfs/backends/queue/queue_store.h"

namespace ragfs {

std::string message_text(const QueueMessage& message);
// Also accepts the older format, with the data as a string and the timestamp as a number. Errors: serialization.
Result<QueueMessage> parse_message(std::string_view text);

}  // namespace ragfs
