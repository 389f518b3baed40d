// BoundClient: the C++ object behind Python's RAGFSBindingClient, and the functions that register its methods.
//
// The methods convert their arguments by hand, because upstream's checks and exceptions are part of the interface.
// Thread-safety: methods are called with the GIL and release it around every call that may block.
#pragma once

#include <pybind11/pybind11.h>

#include <memory>

#include "openviking/client/client.h"
#include "python/convert.h"
#include "python/gil.h"

namespace ragfs::python {

class AsyncLocks;  // see async_locks.h

struct BoundClient {
  BoundClient() = default;
  ~BoundClient() {
    async_locks.reset();                              // its thread uses the client
    without_gil_or_signals([&] { client.reset(); });  // waits for the cache's pending work
  }
  BoundClient(const BoundClient&) = delete;
  BoundClient& operator=(const BoundClient&) = delete;

  LockManager& lock_manager() const { return client->locks().manager(); }

  std::unique_ptr<openviking::Client> client;
  std::shared_ptr<AsyncLocks> async_locks;
};

// read(), stat(), ls() and tree_directory() each have a variant for event loops, named _try_read() and so on. It
// returns None instead of blocking or of handling many entries. The package ragfs_asyncio calls it.
enum class Blocking : uint8_t { allowed, never };

// The result of such a variant after a miss: None, or the exception for a path that is known not to exist.
inline py::object none_or_not_found(BoundClient& self, const Context& context, std::string_view path, ReadCall call) {
  if (const auto error = self.client->reader().try_not_found(context, path, call)) return exception_object(*error);
  return py::none();
}

// Returns `convert(value)`, or the exception object of a failure. Only for the methods that bind_files() registers,
// which raise an exception that their function returns. This takes far less time than a C++ exception, and OpenViking
// causes errors all the time, because it tests for a file by reading it.
template <typename T, typename Convert>
py::object converted_or_exception(const ClientResult<T>& result, const Convert& convert) {
  if (!result) return exception_object(result.error());
  return convert(*result);
}

using ClientClass = py::class_<BoundClient, std::shared_ptr<BoundClient>>;

void bind_files(ClientClass& type);     // read, write, grep, ...
void bind_listings(ClientClass& type);  // ls, tree_directory
void bind_batches(ClientClass& type);   // read_many, stat_many, list_with_abstracts, write_context
void bind_mounts(ClientClass& type);    // mount, health, get_stats, metrics, ...
void bind_locks(ClientClass& type);     // pathlock_*
void bind_lock_status(py::module_& module, ClientClass& type);  // for the reports on borrowed locks
void bind_snapshots(py::module_& module, ClientClass& type);
// Creates the value of `client->async_locks`.
std::shared_ptr<AsyncLocks> make_async_locks(const std::shared_ptr<BoundClient>& client);
// Stops the AsyncLocks thread of every client, and waits for its backups, because Python may never destroy it. Must run
// before the interpreter is finalized, with the GIL.
void prepare_clients_for_exit();

}  // namespace ragfs::python
