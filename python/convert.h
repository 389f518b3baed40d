// Between Python objects and ours, with the checks and exceptions of the original.
//
// Thread-safety: every function needs the GIL. Failures are thrown as pybind11::error_already_set, the way through
// pybind11 that costs nothing when there is none. Not for: calling the file system.
#pragma once

#include <pybind11/pybind11.h>

#include <cstdint>
#include <nlohmann/json_fwd.hpp>
#include <optional>
#include <string>
#include <string_view>
#include <vector>

#include "openviking/client/answer.h"
#include "ragfs/bytes.h"
#include "ragfs/context.h"
#include "ragfs/file_system.h"
#include "ragfs/locks/leases/lease_manager.h"

namespace ragfs::python {

namespace py = pybind11;

using openviking::Answer;
using openviking::Raised;

// Throws the Python exception. Its class is looked up at this moment, as the original does.
[[noreturn]] void throw_raised(const Raised& raised);
[[noreturn]] void throw_type_error(const std::string& text);
// "argument 'A': 'int' object cannot be cast as 'str'"
[[noreturn]] void throw_cast_error(py::handle object, const char* argument, const char* wanted);

template <typename T>
T value(Answer<T> answer) {
  if (!answer) throw_raised(answer.error());
  if constexpr (!std::is_void_v<T>) return std::move(*answer);
}

// The UTF-8 of a str; it lives as long as the object. Errors: TypeError; UnicodeEncodeError for lone surrogates.
std::string_view text_of(py::handle object, const char* argument);
std::optional<std::string> optional_text(py::handle object, const char* argument);
bool flag_of(py::handle object, const char* argument);
// Errors: TypeError; OverflowError beyond 64 bits.
int64_t number_of(py::handle object, const char* argument);
// None is absent; a negative number is 0.
std::optional<uint64_t> limit_of(py::handle object, const char* argument);
double seconds_of(py::handle object, const char* argument);
std::vector<std::string> texts_of(py::handle object, const char* argument);
Context context_of(py::handle ctx);
// Issues a RuntimeWarning for an argument that upstream ignores too. By default Python shows it once per call site.
void warn_ignored(std::string_view argument);
// What mount() makes of its parameters: None, floats and other objects become their str().
nlohmann::json parameters_of(py::handle dict);
// A configuration: dict, list, str, int, float, bool, None, bytes.
nlohmann::json config_of(py::handle object);
// The bytes of a write's data: bytes-like, or a sequence of ints. Borrowed where it can be; `storage` holds the rest.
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

// Stops Python's collector of cycles while many objects are made that can have none: it would look through all of them
// again and again. No Python code may run meanwhile. With the GIL.
class CollectorPause {
 public:
#if PY_VERSION_HEX >= 0x030A0000
  CollectorPause() : was_on_(PyGC_Disable() != 0) {}
  ~CollectorPause() {
    if (was_on_) PyGC_Enable();
  }
#else
  CollectorPause() = default;
#endif
  CollectorPause(const CollectorPause&) = delete;
  CollectorPause& operator=(const CollectorPause&) = delete;

 private:
  [[maybe_unused]] const bool was_on_ = false;
};

py::object bytes_object(std::string_view data);
// A str; what is no UTF-8 is replaced.
py::object text_object(std::string_view text);
py::object file_dict(const FileInfo& info);
// Makes the dicts of many files. Most have the mode and the second of the one before: each is a copy of one dict that
// has them, so that two entries are left to be set.
class FileDicts {
 public:
  py::object of(const TreeNode& file);
  py::object of(const FileInfo& info);

 private:
  py::object last_;
  int64_t second_ = 0;
  uint32_t mode_ = 0;
  bool is_dir_ = false;
};
// dict[key] = item. Takes `item` over; a nullptr is an exception that was raised.
void set_item(PyObject* dict, PyObject* key, PyObject* item);
py::object lease_dict(const LeaseRef& lease, bool owned);
// What a lease dict says; the texts of errors name `what`.
struct LeaseArgument {
  std::string lease_ref;
  std::string ownership_ref;
  std::vector<std::string> lock_paths;
};
LeaseArgument owned_lease_of(py::handle object);

}  // namespace ragfs::python
