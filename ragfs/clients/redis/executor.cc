#include "ragfs/clients/redis/executor.h"

#include <algorithm>
#include <map>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/clients/redis/resp_command.h"

namespace ragfs::redis {
namespace {

constexpr int kMaxRedirects = 6;

const RespValue* first_error(std::span<const RespValue> replies) {
  const auto found = std::ranges::find_if(replies, [](const RespValue& reply) { return reply.is_error(); });
  return found == replies.end() ? nullptr : &*found;
}

bool is_redirect(ReplyError kind) {
  return kind == ReplyError::moved || kind == ReplyError::ask || kind == ReplyError::try_again;
}

// A node that is still importing a slot accepts a command for it only after ASKING. Omits the reply to ASKING.
Result<std::vector<RespValue>> run_after_asking(NodePool& pool, const KeyedCommands& keyed, Deadline deadline) {
  const std::string commands = encode_command({"ASKING"}).append(keyed.commands);
  auto replies = pool.run(commands, keyed.reply_count + 1, deadline, keyed.repeatable);
  if (replies) replies->erase(replies->begin());
  return replies;
}

}  // namespace

Error Executor::handle_error_reply(NodePool& pool, const RespValue& reply) {
  const ReplyError kind = classify(reply.text.view());
  context_.stats.add(kind);
  switch (kind) {
    case ReplyError::read_only:
    case ReplyError::cluster_down:
    case ReplyError::moved: router_.suspect_topology_change(pool); break;
    // The user's credentials or permissions have changed. A new connection authenticates again.
    case ReplyError::no_auth:
    case ReplyError::no_perm: pool.drop_connections("the server denied access"); break;
    default: break;
  }
  return error_of_reply(reply.text.view(), pool.name());
}

Result<std::vector<RespValue>> Executor::run(const KeyedCommands& keyed, Deadline deadline) {
  if (keyed.allow_replica) {
    if (std::optional<std::vector<RespValue>> replies = try_replica(keyed, deadline)) return *std::move(replies);
  }
  return run_on_primary(keyed, deadline);
}

std::optional<std::vector<RespValue>> Executor::try_replica(const KeyedCommands& keyed, Deadline deadline) {
  const auto replica = router_.replica();
  if (!replica) return std::nullopt;
  auto replies = replica->run(keyed.commands, keyed.reply_count, deadline, /*repeatable=*/true);
  if (!replies) return std::nullopt;
  if (const RespValue* error = first_error(*replies)) {
    context_.stats.add(classify(error->text.view()));
    return std::nullopt;
  }
  context_.stats.add(Event::replica_reads);
  return *std::move(replies);
}

Result<std::vector<RespValue>> Executor::run_on_primary(const KeyedCommands& keyed, Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(std::shared_ptr<NodePool> pool, router_.owner(keyed.slot, deadline));
  bool is_asking = false;
  for (int redirect = 0;; ++redirect) {
    auto replies = is_asking ? run_after_asking(*pool, keyed, deadline)
                             : pool->run(keyed.commands, keyed.reply_count, deadline, keyed.repeatable);
    if (!replies) {
      // Another node may have taken over the slots of one that does not respond.
      if (router_.clustered()) router_.suspect_topology_change(*pool);
      return replies;
    }
    const RespValue* error = first_error(*replies);
    if (error == nullptr) return replies;

    const ReplyError kind = classify(error->text.view());
    const bool may_resend = is_redirect(kind) && redirect < kMaxRedirects && !deadline.expired();
    if (!may_resend) return std::unexpected(handle_error_reply(*pool, *error));
    context_.stats.add(kind);
    is_asking = kind == ReplyError::ask;
    if (kind == ReplyError::try_again) continue;  // the slot is being migrated, and the reply names no other node

    const auto to = parse_redirect(error->text.view());
    if (!to) return std::unexpected(handle_error_reply(*pool, *error));
    context_.stats.add(Event::redirects_followed);
    RAGFS_ASSIGN_OR_RETURN(pool, router_.redirected(*pool, *to, kind == ReplyError::moved));
  }
}

Result<void> Executor::ping_all(Deadline deadline) {
  RAGFS_ASSIGN_OR_RETURN(const auto pools, router_.primaries(deadline));
  for (const auto& pool : pools) {
    const auto replies = pool->run(encode_command({"PING"}), 1, deadline, /*repeatable=*/true);
    if (!replies) {
      if (router_.clustered()) router_.suspect_topology_change(*pool);
      return std::unexpected(replies.error());
    }
    if (replies->front().is_error()) return std::unexpected(handle_error_reply(*pool, replies->front()));
  }
  return {};
}

std::vector<Result<RespValue>> Executor::run_many(const Batch& batch, Deadline deadline) {
  Results results(batch.count, fail(ErrorCode::internal, "request not sent"));
  std::map<std::shared_ptr<NodePool>, std::vector<size_t>> by_server;
  for (size_t i = 0; i < batch.count; ++i) {
    auto pool = router_.owner(batch.slot(i), deadline);
    if (pool) {
      by_server[*pool].push_back(i);
    } else {
      results[i] = std::unexpected(pool.error());
    }
  }
  const auto max_keys = static_cast<size_t>(context_.config.max_batch_keys);
  const auto max_bytes = static_cast<size_t>(context_.config.max_batch_bytes);
  std::string commands;
  for (const auto& [pool, items] : by_server) {
    size_t first = 0;
    while (first < items.size()) {
      commands.clear();
      size_t last = first;
      while (last < items.size() && last - first < max_keys && (last == first || commands.size() < max_bytes)) {
        batch.append(items[last++], commands);
      }
      commands += batch.suffix;
      run_pipeline(*pool, batch, std::span(items).subspan(first, last - first), commands, results, deadline);
      first = last;
    }
  }
  return results;
}

void Executor::run_pipeline(NodePool& pool, const Batch& batch, std::span<const size_t> items,
                            const std::string& commands, Results& results, Deadline deadline) {
  auto replies = pool.run(commands, items.size() + batch.suffix_replies, deadline, batch.repeatable);
  Result<void> status = replies ? Result<void>{} : std::unexpected(replies.error());
  if (!replies && router_.clustered()) router_.suspect_topology_change(pool);
  if (status && batch.check_suffix) {
    status = batch.check_suffix(std::span<const RespValue>(*replies).subspan(items.size()));
  }
  for (size_t i = 0; i < items.size(); ++i) {
    Result<RespValue>& result = results[items[i]];
    if (!status) {
      result = std::unexpected(status.error());
      continue;
    }
    RespValue& reply = (*replies)[i];
    if (!reply.is_error()) {
      result = std::move(reply);
    } else if (is_redirect(classify(reply.text.view()))) {
      result = run_single(batch, items[i], deadline);
    } else {
      result = std::unexpected(handle_error_reply(pool, reply));
    }
  }
}

Result<RespValue> Executor::run_single(const Batch& batch, size_t item, Deadline deadline) {
  std::string commands;
  batch.append(item, commands);
  commands += batch.suffix;
  RAGFS_ASSIGN_OR_RETURN(auto replies, run({.slot = batch.slot(item),
                                            .commands = commands,
                                            .reply_count = 1 + batch.suffix_replies,
                                            .repeatable = batch.repeatable},
                                           deadline));
  if (batch.check_suffix) {
    RAGFS_RETURN_IF_ERROR(batch.check_suffix(std::span<const RespValue>(replies).subspan(1)));
  }
  return std::move(replies.front());
}

}  // namespace ragfs::redis
