#include "python/direct_read.h"

#include <algorithm>

namespace ragfs::python {
namespace {

constexpr const char* kGeneral = "_read";
constexpr size_t kCacheLineBytes = 64;
constexpr size_t kFetchedEarlyBytes = 1024;

PyTypeObject* client_type = nullptr;  // set once, when the module is made

// As py::cast, which looks the class up by its name each time. nullptr where __init__ did not run.
const BoundClient* client_of(PyObject* self) {
  if (Py_TYPE(self) != client_type) return py::cast<const BoundClient*>(py::handle(self));
  return static_cast<const BoundClient*>(
      reinterpret_cast<py::detail::instance*>(self)->get_value_and_holder().value_ptr());
}

// The bytes come from memory while room is made for them.
void fetch_early(std::string_view data) {
  const size_t size = std::min(data.size(), kFetchedEarlyBytes);
  for (size_t at = 0; at < size; at += kCacheLineBytes) __builtin_prefetch(data.data() + at);
}

// A new reference, or nullptr without an exception where the general way has to answer.
PyObject* hit_of(PyObject* self, PyObject* path) noexcept try {
  const BoundClient* const bound = client_of(self);
  if (bound == nullptr || bound->client == nullptr) return nullptr;
  const auto hit = bound->client->reader().try_read(Context(), text_of(path, "path"), 0, 0);
  if (!hit) return nullptr;
  fetch_early(hit->view());
  return bytes_object(hit->view()).release().ptr();
} catch (...) {
  PyErr_Clear();
  return nullptr;
}

PyObject* direct_read(PyObject* self, PyObject* const* arguments, Py_ssize_t count, PyObject* names) noexcept {
  if (count == 1 && names == nullptr && PyUnicode_CheckExact(arguments[0])) {
    if (PyObject* const hit = hit_of(self, arguments[0])) return hit;
  }
  PyObject* const general = PyObject_GetAttrString(self, kGeneral);
  if (general == nullptr) return nullptr;
  PyObject* const answer = PyObject_Vectorcall(general, arguments, static_cast<size_t>(count), names);
  Py_DECREF(general);
  return answer;
}

PyMethodDef method(const char* name, const char* signature) {
  // CPython keeps both signatures in one field and tells them apart by the flags.
  const auto function = reinterpret_cast<PyCFunction>(reinterpret_cast<void (*)()>(direct_read));
  return {name, function, METH_FASTCALL | METH_KEYWORDS, signature};
}

}  // namespace

void bind_direct_read(ClientClass& type) {
  client_type = reinterpret_cast<PyTypeObject*>(type.ptr());
  static PyMethodDef methods[] = {
      method("read", "read($self, path, offset=0, size=-1, stream=False, ctx=None)\n--\n\n"),
      method("cat", "cat($self, path, offset=0, size=-1, stream=False, ctx=None)\n--\n\n"),
  };
  for (PyMethodDef& each : methods) {
    type.attr(each.ml_name) =
        py::reinterpret_steal<py::object>(PyDescr_NewMethod(reinterpret_cast<PyTypeObject*>(type.ptr()), &each));
  }
}

}  // namespace ragfs::python
