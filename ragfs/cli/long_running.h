// The steps that `serve` and `mount` share.
// Thread safety: call these functions on the main thread.
#pragma once

#include <signal.h>
#include <sys/resource.h>

#include <initializer_list>

#include "ragfs/runtime/instance.h"

namespace ragfs::cli {

sigset_t signal_set(std::initializer_list<int> numbers);

// Makes the allocator return large freed blocks to the system.
void limit_retained_memory();

// Returns the next of `signals`, which must be blocked. Until then, periodically returns free heap pages to the system.
int wait_for_signal(const sigset_t& signals);

// Raises the soft limit of open files to the hard limit. Returns the limit in effect, or RLIM_INFINITY if unknown.
rlim_t raise_descriptor_limit();

// Logs the warnings of `instance`, and the coordination mode of each mount.
void log_startup(const Instance& instance, bool read_only);

}  // namespace ragfs::cli
