// PriorityScope: marks the requests of a thread as ones that must not wait behind other transfers.
//
// A lock expires if its renewal is late, and blocks other writers while its release is late. A client that limits its
// connections therefore keeps some of them for these scopes.
// Like an InterruptScope, it belongs to a thread and not to a Context, because lock stores take no Context.
// Thread-safety: a scope stays on its thread. Scopes may nest.
#pragma once

namespace ragfs {

class PriorityScope {
 public:
  PriorityScope() { ++depth(); }
  ~PriorityScope() { --depth(); }
  PriorityScope(const PriorityScope&) = delete;
  PriorityScope& operator=(const PriorityScope&) = delete;

  // Whether this thread is inside a scope.
  static bool is_active() { return depth() > 0; }

 private:
  static int& depth() {
    constinit thread_local int scopes = 0;
    return scopes;
  }
};

}  // namespace ragfs
