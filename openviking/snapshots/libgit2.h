// Helpers for the code that calls libgit2.
//
// Thread-safety: a Libgit2Scope stays on its thread. Scopes may nest, and any number of threads may have one.
#pragma once

#include <git2.h>

#include <memory>
#include <string>

#include "ragfs/base/fork_guard.h"

namespace ragfs::openviking {

// Must exist during every call of libgit2. It delays fork(), because libgit2 takes global locks.
class Libgit2Scope {
 public:
  // Initializes the library once and never shuts it down. Initialization is expensive, because it loads the system's CA
  // certificates.
  Libgit2Scope() { [[maybe_unused]] static const int initialized = git_libgit2_init(); }

 private:
  const DeferFork defer_fork_;
};

template <typename T, void (*Free)(T*)>
struct Libgit2Deleter {
  void operator()(T* object) const { Free(object); }
};
template <typename T, void (*Free)(T*)>
using Libgit2Ptr = std::unique_ptr<T, Libgit2Deleter<T, Free>>;

// The message of this thread's last failed call.
inline std::string libgit2_message() {
  const git_error* error = git_error_last();
  return error == nullptr ? "unknown error" : error->message;
}

inline std::string oid_text(const git_oid& oid) {
  std::string text(GIT_OID_HEXSZ, '0');
  git_oid_fmt(text.data(), &oid);
  return text;
}

// `text` must be a full object ID.
inline git_oid oid_of(const std::string& text) {
  git_oid oid{};
  (void)git_oid_fromstrp(&oid, text.c_str());
  return oid;
}

}  // namespace ragfs::openviking
