// Conversions between Python objects and C++ values, with upstream's checks and exceptions.
//
// Failures are thrown as pybind11::error_already_set. `argument` is the parameter name used in error messages.
// Thread-safety: every function needs the GIL.
#pragma once

#include <pybind11/pybind11.h>
#include <pybind11/stl.h>

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/client_error.h"
#include "ragfs/bytes.h"
#include "ragfs/context.h"
#include "ragfs/file_system.h"
#include "ragfs/locks/manager/lock_manager.h"

namespace ragfs::python {

namespace py = pybind11;

using openviking::ClientError;
using openviking::ClientResult;

// Raises `error` as a Python exception with unambiguous_text(). As in upstream, the class is looked up on each call.
[[noreturn]] void throw_error(const ClientError& error);
// Raises `error` with its text unchanged. Only for calls whose errors OpenViking never classifies, such as mount().
[[noreturn]] void throw_verbatim(const ClientError& error);
// Returns the exception object instead of raising it.
py::object exception_object(const ClientError& error);
// Returns the class of that name, or RuntimeError if it cannot be imported, as without OpenViking.
py::object exception_class(const std::string& type);
[[noreturn]] void throw_type_error(const std::string& text);
// Raises a TypeError such as "argument 'A': 'int' object cannot be cast as 'str'".
[[noreturn]] void throw_cast_error(py::handle object, const char* argument, const char* expected);

template <typename T>
T value_or_throw(ClientResult<T> result) {
  if (!result) throw_error(result.error());
  if constexpr (!std::is_void_v<T>) return std::move(*result);
}

template <typename T>
T value_or_throw_verbatim(ClientResult<T> result) {
  if (!result) throw_verbatim(result.error());
  if constexpr (!std::is_void_v<T>) return std::move(*result);
}

// Returns the UTF-8 of a str, valid as long as the object lives.
// Errors: TypeError; UnicodeEncodeError for lone surrogates.
std::string_view text_of(py::handle object, const char* argument);
// Like text_of(), but copies the text and returns nothing for None.
std::optional<std::string> optional_text(py::handle object, const char* argument);
// Errors: TypeError for anything but True and False.
bool flag_of(py::handle object, const char* argument);
// Errors: TypeError; OverflowError beyond 64 bits.
int64_t number_of(py::handle object, const char* argument);
// Errors: TypeError; OverflowError if the number is negative or exceeds `max`.
uint32_t bounded_number_of(py::handle object, const char* argument, uint32_t max);
// Returns nothing for None, and 0 for a negative number.
std::optional<uint64_t> limit_of(py::handle object, const char* argument);
// Accepts any real number and does not check its range. Errors: TypeError.
double seconds_of(py::handle object, const char* argument);
// Converts a sequence of str. Errors: as text_of(); TypeError also for a single str.
std::vector<std::string> texts_of(py::handle object, const char* argument);
// Converts the `ctx` argument: None, or a dict of str with the optional keys account_id, lease_ref, bypass_cache,
// refresh and disable_auto_pathlock. The last three take "true" or "false", and refresh implies bypass_cache. Other
// keys cause warn_ignored(). Errors: as text_of().
Context context_of(py::handle ctx);
// Whether a `ctx` that context_of() has accepted sets refresh.
bool asks_refresh(py::handle ctx);
// Issues a RuntimeWarning for an argument that upstream ignores too. By default Python shows it once per call site.
void warn_ignored(std::string_view argument);
// Converts the parameters of mount(). As in upstream, None, floats and unknown types become their str().
nlohmann::json parameters_of(py::handle dict);
// Converts a configuration that consists of dict, list, str, int, float, bool, None and bytes.
nlohmann::json config_of(py::handle object);

// The `data` argument of a write. A bytes-like object is borrowed; a sequence of ints is copied.
class WriteData {
 public:
  explicit WriteData(py::handle data);
  ~WriteData();
  WriteData(const WriteData&) = delete;
  WriteData& operator=(const WriteData&) = delete;
  std::string_view view() const { return view_; }

 private:
  Py_buffer buffer_{};
  bool has_buffer_ = false;
  std::string storage_;
  std::string_view view_;
};

// Disables Python's cyclic garbage collector while many acyclic objects are created, because it would scan them
// repeatedly. No Python code may run during the lifetime of this object.
class CollectorPause {
 public:
  CollectorPause() : was_on_(PyGC_Disable() != 0) {}
  ~CollectorPause() {
    if (was_on_) PyGC_Enable();
  }
  CollectorPause(const CollectorPause&) = delete;
  CollectorPause& operator=(const CollectorPause&) = delete;

 private:
  const bool was_on_;
};

py::object bytes_object(std::string_view data);
// Returns a str. Invalid UTF-8 is replaced with U+FFFD.
py::object text_object(std::string_view text);
// Returns {"message": text}, the result of most mutations.
py::dict message_dict(const std::string& text);
py::object file_dict(const FileInfo& info);
// Builds the dicts of many files. Consecutive files usually share their mode and modification time, so each dict is a
// copy of a template in which only the name, the size and the version must be set.
class FileDicts {
 public:
  py::object of(const TreeNode& file);
  py::object of(const FileInfo& info);

 private:
  py::object template_;
  int64_t second_ = 0;
  int64_t mtime_ns_ = 0;
  uint32_t mode_ = 0;
  bool is_dir_ = false;
};
// dict[key] = item. Steals the reference to `item`. If `item` is nullptr, throws the pending Python exception.
void set_item(PyObject* dict, PyObject* key, PyObject* item);
// Only an `owned` dict includes ownership_ref, which is needed to release, refresh or hand off the lease.
py::object lease_dict(const LockSetRef& lease, bool owned);
// The fields of a lease dict that identify an owned lease.
struct LeaseArgument {
  std::string lease_ref;
  std::string ownership_ref;
};
LeaseArgument owned_lease_of(py::handle object);

// Takes over the result of a function of Python's C API, and raises that function's error if it is nullptr.
inline py::object checked_object(PyObject* created) {
  if (created == nullptr) throw py::error_already_set();
  return py::reinterpret_steal<py::object>(created);
}

}  // namespace ragfs::python
