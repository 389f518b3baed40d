// without_gil(): runs a function that may block with the GIL released.
//
// Cache hits in memory do not use it, because they finish before another thread could take the GIL.
// Thread-safety: must be called with the GIL, and returns with it.
#pragma once

#include <Python.h>
#include <cxxabi.h>
#include <unistd.h>

#include <type_traits>

namespace ragfs::python {

// During finalization, CPython terminates a thread that requests the GIL by unwinding its stack. The destructors on
// that stack need the GIL, so the thread is blocked here until the process exits.
inline void take_gil(PyThreadState* state) {
  try {
    PyEval_RestoreThread(state);
  } catch (const abi::__forced_unwind&) {
    for (;;) ::pause();
  }
}

template <typename Function>
auto without_gil(const Function& function) {
  PyThreadState* const state = PyEval_SaveThread();
  try {
    if constexpr (std::is_void_v<decltype(function())>) {
      function();
      take_gil(state);
    } else {
      auto result = function();
      take_gil(state);
      return result;
    }
  } catch (...) {
    take_gil(state);
    throw;
  }
}

}  // namespace ragfs::python
