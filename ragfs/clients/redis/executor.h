// Executor: sends commands to the server that owns their key, and follows cluster redirects.
//
// After MOVED, ASK or TRYAGAIN the server has not executed the command, so even a write is safe to resend. After a lost
// connection the outcome is unknown, so only repeatable commands are resent.
// Thread-safety: all methods may be called from any thread.
#pragma once

#include <functional>
#include <optional>
#include <span>
#include <string>
#include <vector>

#include "ragfs/clients/redis/router.h"
#include "ragfs/clients/redis/value_limit.h"

namespace ragfs::redis {

// Encoded commands whose keys are all in one cluster hash slot. A redirect resends all of them, so a write must be a
// single command or one MULTI/EXEC transaction. Commands without a key, such as WAIT, may follow.
struct KeyedCommands {
  uint16_t slot = 0;
  std::string_view commands;
  size_t reply_count = 1;
  bool repeatable = false;     // safe to execute twice
  bool allow_replica = false;  // for reads: try a replica first, and the primary after any failure
};

class Executor {
 public:
  Executor(ClientContext& context, Router& router)
      : context_(context), router_(router), value_limit_(context, router) {}

  // Callers check the size of each value with it first, because Redis closes the connection on an oversized command.
  ValueLimit& value_limit() { return value_limit_; }

  // Returns the replies. Errors: those of NodePool::run(), or the first error reply.
  Result<std::vector<RespValue>> run(const KeyedCommands& keyed, Deadline deadline);

  // A set of items with one command each.
  struct Batch {
    size_t count = 0;
    std::function<uint16_t(size_t)> slot;              // returns the slot of an item
    std::function<void(size_t, std::string&)> append;  // encodes the command of an item
    // Optional commands that end each pipeline, such as WAIT after writes. If check_suffix() rejects their replies, all
    // items of that pipeline fail.
    std::string_view suffix;
    size_t suffix_replies = 0;
    std::function<Result<void>(std::span<const RespValue>)> check_suffix;
    bool repeatable = false;
  };
  // Groups the items by server and sends them in pipelines limited by max_batch_keys and max_batch_bytes.
  // Returns one result per item, in order.
  std::vector<Result<RespValue>> run_many(const Batch& batch, Deadline deadline);

  // Sends PING to each primary in turn, and stops at the first error.
  Result<void> ping_all(Deadline deadline);

  // Counts an error reply from `pool`, refreshes the topology or reconnects if necessary, and converts it to an Error.
  Error handle_error_reply(NodePool& pool, const RespValue& reply);

 private:
  using Results = std::vector<Result<RespValue>>;
  // Returns nullopt if there is no replica, or after any failure.
  std::optional<std::vector<RespValue>> try_replica(const KeyedCommands& keyed, Deadline deadline);
  // Starts at the owner of the slot, and follows redirects.
  Result<std::vector<RespValue>> run_on_primary(const KeyedCommands& keyed, Deadline deadline);
  // `commands` holds the commands of `items`, followed by the batch's suffix.
  void run_pipeline(NodePool& pool, const Batch& batch, std::span<const size_t> items, const std::string& commands,
                    Results& results, Deadline deadline);
  // Resends one item and follows its redirects.
  Result<RespValue> run_single(const Batch& batch, size_t item, Deadline deadline);

  ClientContext& context_;
  Router& router_;
  ValueLimit value_limit_;
};

}  // namespace ragfs::redis
