#include "python/convert.h"

#include <fmt/format.h>

#include <chrono>
#include <nlohmann/json.hpp>
#include "openviking/client/error_text.h"
#include "python/gil.h"
#include "python/lock_deadline.h"
#include "ragfs/base/terminal_text.h"

namespace ragfs::python {
namespace {

using Json = nlohmann::json;

std::string type_name(py::handle object) { return Py_TYPE(object.ptr())->tp_name; }

void write_two_digits(char* at, int64_t number) {
  at[0] = static_cast<char>('0' + number / 10);
  at[1] = static_cast<char>('0' + number % 10);
}

// Rounds down, also for times before 1970.
int64_t second_of(int64_t mtime_ns) { return mtime_ns / kNsPerSec - (mtime_ns % kNsPerSec < 0 ? 1 : 0); }

// The value of `timestamp_version`. As in upstream, a time before 1970 gives 0.
int64_t timestamp_version_of(int64_t mtime_ns) { return std::max<int64_t>(mtime_ns, 0) / kNsPerMs; }

py::object time_text(int64_t secs) {
  const std::chrono::sys_seconds instant{std::chrono::seconds(secs)};
  const auto midnight = std::chrono::floor<std::chrono::days>(instant);
  const std::chrono::year_month_day date{midnight};
  const int year = static_cast<int>(date.year());
  const int64_t second_of_day = (instant - midnight).count();
  char text[] = "0000-00-00T00:00:00Z";
  write_two_digits(text, year / 100);
  write_two_digits(text + 2, year % 100);
  write_two_digits(text + 5, static_cast<unsigned>(date.month()));
  write_two_digits(text + 8, static_cast<unsigned>(date.day()));
  write_two_digits(text + 11, second_of_day / 3600);
  write_two_digits(text + 14, second_of_day / 60 % 60);
  write_two_digits(text + 17, second_of_day % 60);
  return py::reinterpret_steal<py::object>(PyUnicode_FromStringAndSize(text, sizeof(text) - 1));
}

PyObject* interned(const char* text) {
  PyObject* object = PyUnicode_InternFromString(text);
  if (object == nullptr) throw py::error_already_set();
  return object;
}

struct FileKeys {
  PyObject* const name = interned("name");
  PyObject* const size = interned("size");
  PyObject* const mode = interned("mode");
  PyObject* const time = interned("modTime");
  PyObject* const is_dir = interned("isDir");
  PyObject* const version = interned("timestamp_version");
};

const FileKeys& file_keys() {
  static const FileKeys keys;
  return keys;
}

bool is_sequence(py::handle object) { return PySequence_Check(object.ptr()) && !PyDict_Check(object.ptr()); }

}  // namespace

void throw_cast_error(py::handle object, const char* argument, const char* expected) {
  throw_type_error(
      fmt::format("argument '{}': '{}' object cannot be cast as '{}'", argument, type_name(object), expected));
}

void throw_type_error(const std::string& text) {
  PyErr_SetString(PyExc_TypeError, text.c_str());
  throw py::error_already_set();
}

py::object exception_class(const std::string& type) {
  const char* module = "builtins";
  if (type.starts_with("AGFS")) module = "openviking.pyagfs";
  if (type == "LockAcquisitionError" || type == "HandoffRecoveryRequired") module = "openviking.storage.errors";
  try {
    // Look in sys.modules first, because even the import of a loaded module takes longer than a cache hit.
    const py::str name(module);
    PyObject* const loaded = block_if_finalizing([&] { return PyImport_GetModule(name.ptr()); });
    if (loaded == nullptr && PyErr_Occurred() != nullptr) throw py::error_already_set();
    return (loaded != nullptr ? py::reinterpret_steal<py::object>(loaded) : import_module(module)).attr(type.c_str());
  } catch (const py::error_already_set&) {
    return py::reinterpret_borrow<py::object>(PyExc_RuntimeError);
  }
}

void throw_error(const ClientError& error) {
  if (error.conflicting_owner.empty()) throw_verbatim({error.type, openviking::unambiguous_text(error)});
  const py::object exception = exception_object(error);
  PyErr_SetObject(py::type::handle_of(exception).ptr(), exception.ptr());
  throw py::error_already_set();
}

void throw_verbatim(const ClientError& error) {
  const py::object type = exception_class(error.type);
  // The message may contain a file name that is not valid UTF-8.
  PyErr_SetObject(type.ptr(), call_python(type, text_object(error.message)).ptr());
  throw py::error_already_set();
}

py::object exception_object(const ClientError& error) {
  py::object exception = call_python(exception_class(error.type), text_object(openviking::unambiguous_text(error)));
  if (!PyExceptionInstance_Check(exception.ptr())) throw_type_error(error.type + " is not an exception class");
  if (!error.conflicting_owner.empty()) exception.attr("conflicting_owner") = text_object(error.conflicting_owner);
  return exception;
}

std::string_view text_of(py::handle object, const char* argument) {
  if (!PyUnicode_Check(object.ptr())) throw_cast_error(object, argument, "str");
  Py_ssize_t size = 0;
  const char* text = PyUnicode_AsUTF8AndSize(object.ptr(), &size);
  if (text == nullptr) throw py::error_already_set();
  return {text, static_cast<size_t>(size)};
}

std::optional<std::string> optional_text(py::handle object, const char* argument) {
  if (object.is_none()) return std::nullopt;
  return std::string(text_of(object, argument));
}

bool flag_of(py::handle object, const char* argument) {
  if (!PyBool_Check(object.ptr())) throw_cast_error(object, argument, "bool");
  return object.ptr() == Py_True;
}

int64_t number_of(py::handle object, const char* argument) {
  if (!PyIndex_Check(object.ptr())) {
    throw_type_error(
        fmt::format("argument '{}': '{}' object cannot be interpreted as an integer", argument, type_name(object)));
  }
  const auto index = py::reinterpret_steal<py::object>(PyNumber_Index(object.ptr()));
  if (!index) throw py::error_already_set();
  const long number = PyLong_AsLong(index.ptr());
  if (number == -1 && PyErr_Occurred() != nullptr) throw py::error_already_set();
  return number;
}

uint32_t bounded_number_of(py::handle object, const char* argument, uint32_t max) {
  const int64_t number = number_of(object, argument);
  if (number < 0) throw_error({"OverflowError", "number too small to fit in target type"});
  if (number > max) throw_error({"OverflowError", "number too large to fit in target type"});
  return static_cast<uint32_t>(number);
}

std::optional<uint64_t> limit_of(py::handle object, const char* argument) {
  if (object.is_none()) return std::nullopt;
  return static_cast<uint64_t>(std::max<int64_t>(number_of(object, argument), 0));
}

double seconds_of(py::handle object, const char* argument) {
  const double number = PyFloat_AsDouble(object.ptr());
  if (number == -1.0 && PyErr_Occurred() != nullptr) {
    PyErr_Clear();
    throw_type_error(fmt::format("argument '{}': must be real number, not {}", argument, type_name(object)));
  }
  return number;
}

std::vector<std::string> texts_of(py::handle object, const char* argument) {
  if (PyUnicode_Check(object.ptr()) || !is_sequence(object)) throw_cast_error(object, argument, "Sequence");
  std::vector<std::string> texts;
  for (const py::object item : py::reinterpret_borrow<py::sequence>(object)) {
    texts.emplace_back(text_of(item, argument));
  }
  return texts;
}

void warn_ignored(std::string_view argument) {
  const std::string text = fmt::format("ragfs_python: {} has no effect and is ignored", escape_controls(argument));
  // The first frame is the package's typed method, and the second is its caller.
  if (PyErr_WarnEx(PyExc_RuntimeWarning, text.c_str(), 2) != 0) throw py::error_already_set();
}

Context context_of(py::handle ctx) {
  Context out;
  if (ctx.is_none()) return out;
  if (!PyDict_Check(ctx.ptr())) throw_cast_error(ctx, "ctx", "dict");
  PyObject* key = nullptr;
  PyObject* item = nullptr;
  std::string ignored;
  for (Py_ssize_t at = 0; PyDict_Next(ctx.ptr(), &at, &key, &item) != 0;) {
    const std::string_view name = text_of(key, "ctx");
    if (name == "_lock_deadline" && py::isinstance<LockDeadline>(item)) {
      out.locks.path_expiry = &py::cast<const LockDeadline&>(item).expiry();
      continue;
    }
    const std::string_view text = text_of(item, "ctx");
    if (name == "account_id") {
      out.account = text;
    } else if (name == "lease_ref") {
      out.lease_ref = text;
    } else if (name == "disable_auto_pathlock" || name == "bypass_cache" || name == "refresh") {
      if (name == "disable_auto_pathlock") out.bypass.auto_pathlock = text == "true";
      if (name != "disable_auto_pathlock") out.bypass.cache = out.bypass.cache || text == "true";
      if (text != "true" && text != "false") ignored = fmt::format("ctx['{}'] other than 'true' or 'false'", name);
    } else {
      ignored = fmt::format("ctx['{}']", name);
    }
  }
  // Not inside the loop: a warning runs Python code, which might change the dict.
  if (!ignored.empty()) warn_ignored(ignored);
  return out;
}

bool asks_refresh(py::handle ctx) {
  PyObject* const value = ctx.is_none() ? nullptr : PyDict_GetItemString(ctx.ptr(), "refresh");
  return value != nullptr && text_of(value, "ctx") == "true";
}

nlohmann::json config_of(py::handle object) {
  if (object.is_none()) return nullptr;
  if (PyBool_Check(object.ptr())) return object.ptr() == Py_True;
  if (PyLong_Check(object.ptr())) return number_of(object, "config");
  if (PyFloat_Check(object.ptr())) return PyFloat_AsDouble(object.ptr());
  if (PyUnicode_Check(object.ptr())) return std::string(text_of(object, "config"));
  if (PyBytes_Check(object.ptr())) {
    const char* data = PyBytes_AsString(object.ptr());
    return Json::binary(std::vector<uint8_t>(data, data + PyBytes_Size(object.ptr())));
  }
  if (PyByteArray_Check(object.ptr())) {
    return config_of(py::reinterpret_steal<py::object>(PyBytes_FromObject(object.ptr())));
  }
  // Raises RecursionError for a container that contains itself.
  if (Py_EnterRecursiveCall(" in config") != 0) throw py::error_already_set();
  struct LeaveCall {
    ~LeaveCall() { Py_LeaveRecursiveCall(); }
  } const leave_call;
  if (PyDict_Check(object.ptr())) {
    Json out = Json::object();
    PyObject* key = nullptr;
    PyObject* item = nullptr;
    for (Py_ssize_t at = 0; PyDict_Next(object.ptr(), &at, &key, &item) != 0;) {
      out[std::string(text_of(key, "config"))] = config_of(item);
    }
    return out;
  }
  if (PyList_Check(object.ptr()) || PyTuple_Check(object.ptr())) {
    Json out = Json::array();
    for (const py::object item : py::reinterpret_borrow<py::sequence>(object)) out.push_back(config_of(item));
    return out;
  }
  return std::string(py::str(object));
}

nlohmann::json parameters_of(py::handle dict) {
  if (dict.is_none()) return Json::object();
  if (!PyDict_Check(dict.ptr())) throw_cast_error(dict, "config", "dict");
  Json out = Json::object();
  PyObject* key = nullptr;
  PyObject* item = nullptr;
  for (Py_ssize_t at = 0; PyDict_Next(dict.ptr(), &at, &key, &item) != 0;) {
    const bool is_supported =
        PyBool_Check(item) || PyLong_Check(item) || PyUnicode_Check(item) || PyDict_Check(item) || PyList_Check(item);
    out[std::string(text_of(key, "config"))] =
        is_supported ? config_of(item) : Json(std::string(py::str(py::handle(item))));
  }
  return out;
}

WriteData::WriteData(py::handle data) {
  // The message is that of upstream's Rust bindings.
  if (PyUnicode_Check(data.ptr())) throw_type_error("argument 'data': Can't extract `str` to `Vec`");
  if (PyBytes_Check(data.ptr())) {
    view_ = {PyBytes_AS_STRING(data.ptr()), static_cast<size_t>(PyBytes_GET_SIZE(data.ptr()))};
    return;
  }
  if (PyObject_CheckBuffer(data.ptr()) != 0) {
    if (PyObject_GetBuffer(data.ptr(), &buffer_, PyBUF_SIMPLE) != 0) throw py::error_already_set();
    has_buffer_ = true;
    view_ = {static_cast<const char*>(buffer_.buf), static_cast<size_t>(buffer_.len)};
    return;
  }
  if (!is_sequence(data)) throw_cast_error(data, "data", "Sequence");
  for (const py::object item : py::reinterpret_borrow<py::sequence>(data)) {
    storage_.push_back(static_cast<char>(bounded_number_of(item, "data", UINT8_MAX)));
  }
  view_ = storage_;
}

WriteData::~WriteData() {
  if (has_buffer_) PyBuffer_Release(&buffer_);
}

py::object bytes_object(std::string_view data) {
  PyObject* object = PyBytes_FromStringAndSize(data.data(), static_cast<Py_ssize_t>(data.size()));
  if (object == nullptr) throw py::error_already_set();
  return py::reinterpret_steal<py::object>(object);
}

void set_item(PyObject* dict, PyObject* key, PyObject* item) {
  const int failed = item == nullptr ? -1 : PyDict_SetItem(dict, key, item);
  Py_XDECREF(item);
  if (failed != 0) throw py::error_already_set();
}

py::object text_object(std::string_view text) {
  auto object = py::reinterpret_steal<py::object>(
      PyUnicode_DecodeUTF8(text.data(), static_cast<Py_ssize_t>(text.size()), "replace"));
  if (!object) throw py::error_already_set();
  return object;
}

py::dict message_dict(const std::string& text) {
  py::dict out;
  out["message"] = text;
  return out;
}

py::object file_dict(const FileInfo& info) {
  const FileKeys& keys = file_keys();
  auto dict = py::reinterpret_steal<py::object>(PyDict_New());
  set_item(dict.ptr(), keys.name, text_object(info.name).release().ptr());
  set_item(dict.ptr(), keys.size, PyLong_FromUnsignedLongLong(info.size));
  set_item(dict.ptr(), keys.mode, PyLong_FromUnsignedLong(info.mode));
  // A directory in S3 has no time. Upstream reports the present, which OpenViking indexes as the time of the update.
  const int64_t mtime_ns = info.is_dir() && info.mtime_ns == 0 ? Clock::system().wall_ns() : info.mtime_ns;
  set_item(dict.ptr(), keys.time, time_text(second_of(mtime_ns)).release().ptr());
  set_item(dict.ptr(), keys.is_dir, PyBool_FromLong(info.is_dir() ? 1 : 0));
  set_item(dict.ptr(), keys.version, PyLong_FromLongLong(timestamp_version_of(mtime_ns)));
  return dict;
}

py::object FileDicts::of(const TreeNode& file) {
  const FileKeys& keys = file_keys();
  const int64_t second = second_of(file.mtime_ns);
  if (!template_ || second != second_ || file.mode != mode_ || file.is_dir() != is_dir_) {
    template_ = file_dict({.name = {}, .mode = file.mode, .mtime_ns = file.mtime_ns, .kind = file.kind});
    second_ = second;
    mode_ = file.mode;
    is_dir_ = file.is_dir();
    mtime_ns_ = file.mtime_ns;
  }
  auto dict = py::reinterpret_steal<py::object>(PyDict_Copy(template_.ptr()));
  if (!dict) throw py::error_already_set();
  set_item(dict.ptr(), keys.name, text_object(file.name).release().ptr());
  set_item(dict.ptr(), keys.size, PyLong_FromUnsignedLongLong(file.size));
  if (file.mtime_ns != mtime_ns_) {
    set_item(dict.ptr(), keys.version, PyLong_FromLongLong(timestamp_version_of(file.mtime_ns)));
  }
  return dict;
}

py::object FileDicts::of(const FileInfo& info) {
  return of(TreeNode{.dir = {},
                     .name = info.name,
                     .size = info.size,
                     .mode = info.mode,
                     .mtime_ns = info.mtime_ns,
                     .kind = info.kind});
}

py::object lease_dict(const LockSetRef& lease, bool owned) {
  py::dict out;
  out["lease_ref"] = lease.lease_ref;
  out["owner_id"] = lease.owner_id;
  out["lock_paths"] = lease.lock_paths;
  if (owned) out["ownership_ref"] = lease.ownership_ref;
  out["owned"] = owned;
  return out;
}

LeaseArgument owned_lease_of(py::handle object) {
  const auto reject = [](const char* text) { throw_error({"ValueError", text}); };
  if (!PyDict_Check(object.ptr())) throw_cast_error(object, "owned_lease_ref", "dict");
  const auto dict = py::reinterpret_borrow<py::dict>(object);
  if (!dict.contains("owned") || dict["owned"].ptr() != Py_True) {
    reject("lease ref is not owned; release/refresh/handoff require an owned lease");
  }
  LeaseArgument out;
  if (!dict.contains("lease_ref")) reject("owned_lease_ref.lease_ref required");
  out.lease_ref = text_of(dict["lease_ref"], "lease_ref");
  if (!dict.contains("ownership_ref")) reject("owned_lease_ref.ownership_ref required");
  out.ownership_ref = text_of(dict["ownership_ref"], "ownership_ref");
  return out;
}

}  // namespace ragfs::python
