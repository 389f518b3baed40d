// A library for LD_PRELOAD that lets User-mode Linux 6.1 run on a CPU with AMX.
//
// That kernel saves a fixed prefix of the XSAVE area, but the host refuses to set less than the whole area (EFAULT).
// Guest processes cannot enable AMX, so the rest never changes.
// Thread safety: none. The guest has one CPU.
#include <dlfcn.h>
#include <elf.h>
#include <sys/ptrace.h>
#include <sys/types.h>
#include <sys/uio.h>

#include <cerrno>
#include <cstdarg>
#include <cstdint>
#include <cstring>

namespace {

const auto real_ptrace = reinterpret_cast<long (*)(__ptrace_request, ...)>(dlsym(RTLD_NEXT, "ptrace"));

long set_xstate_prefix(pid_t pid, const iovec& prefix) {
  static char area[64 << 10];  // too large for the stack of a kernel thread
  iovec whole{area, sizeof(area)};
  if (real_ptrace(PTRACE_GETREGSET, pid, uintptr_t{NT_X86_XSTATE}, &whole) != 0) return -1;
  std::memcpy(area, prefix.iov_base, prefix.iov_len);
  return real_ptrace(PTRACE_SETREGSET, pid, uintptr_t{NT_X86_XSTATE}, &whole);
}

}  // namespace

// glibc declares the last named parameter as an enum, about which clang warns in va_start().
#pragma GCC diagnostic ignored "-Wvarargs"
extern "C" long ptrace(__ptrace_request request, ...) noexcept {
  va_list arguments;
  va_start(arguments, request);
  const auto pid = va_arg(arguments, pid_t);
  const auto address = va_arg(arguments, uintptr_t);
  void* const data = va_arg(arguments, void*);
  va_end(arguments);

  const long result = real_ptrace(request, pid, address, data);
  const bool sets_xstate = request == PTRACE_SETREGSET && address == NT_X86_XSTATE;
  if (!sets_xstate || result == 0 || errno != EFAULT) return result;
  return set_xstate_prefix(pid, *static_cast<const iovec*>(data));
}
