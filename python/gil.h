// without_gil(): runs a function that may block with the GIL released.
//
// While the function waits on the main thread, Python's signal handlers run, as they do during a system call (PEP 475).
// If no handler raises an exception, the function continues. If one does, such as KeyboardInterrupt, the function is
// interrupted (ragfs/base/interrupt.h), and without_gil() discards its result and throws that exception.
// Cache hits in memory do not release the GIL, because they finish before another thread could take it.
// Thread-safety: must be called with the GIL, and returns with it.
#pragma once

#include <cxxabi.h>
#include <pybind11/pybind11.h>
#include <unistd.h>

#include <type_traits>

#include "ragfs/base/interrupt.h"

namespace ragfs::python {

// During finalization, CPython terminates a thread that requests the GIL by unwinding its stack. The destructors on
// that stack need the GIL, so the thread is blocked here until the process exits.
// `call` must own no Python object.
template <typename Call>
auto block_if_finalizing(const Call& call) {
  try {
    return call();
  } catch (const abi::__forced_unwind&) {
    for (;;) ::pause();
  }
}

inline void take_gil(PyThreadState* state) {
  block_if_finalizing([state] { PyEval_RestoreThread(state); });
}

// Python code also releases and requests the GIL, so these two replace pybind11's calls and imports.
template <typename... Arguments>
pybind11::object call_python(const pybind11::object& function, const Arguments&... arguments) {
  const pybind11::tuple packed = pybind11::make_tuple(arguments...);
  PyObject* const result = block_if_finalizing([&] { return PyObject_CallObject(function.ptr(), packed.ptr()); });
  if (result == nullptr) throw pybind11::error_already_set();
  return pybind11::reinterpret_steal<pybind11::object>(result);
}

inline pybind11::object import_module(const char* name) {
  PyObject* const module = block_if_finalizing([name] { return PyImport_ImportModule(name); });
  if (module == nullptr) throw pybind11::error_already_set();
  return pybind11::reinterpret_steal<pybind11::object>(module);
}

// Like without_gil(), but does not run signal handlers, so it never throws their exceptions. Python runs the pending
// handlers later. Use it in destructors, which must not throw.
template <typename Function>
auto without_gil_or_signals(const Function& function) {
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

// Runs the pending signal handlers. Call it without the GIL. Returns true if a handler raised an exception, which is
// then the thread's current exception.
inline bool run_signal_handlers(PyThreadState* state) {
  if (::gettid() != ::getpid()) return false;  // only the main thread runs handlers, so others need not take the GIL
  take_gil(state);
  const bool raised = PyErr_CheckSignals() != 0;
  PyEval_SaveThread();
  return raised;
}

template <typename Function>
auto without_gil(const Function& function) {
  const InterruptScope scope([state = PyThreadState_Get()] { return run_signal_handlers(state); });
  if constexpr (std::is_void_v<decltype(function())>) {
    without_gil_or_signals(function);
    if (scope.interrupted()) throw pybind11::error_already_set();
  } else {
    auto result = without_gil_or_signals(function);
    if (scope.interrupted()) throw pybind11::error_already_set();
    return result;
  }
}

}  // namespace ragfs::python
