#include "python/direct_read.h"

#include <algorithm>

namespace ragfs::python {
namespace {

constexpr const char* kFallbackMethod = "_read";
constexpr size_t kCacheLineBytes = 64;
constexpr size_t kPrefetchBytes = 1024;

PyTypeObject* client_type = nullptr;  // set once during module initialization

// Like py::cast, but avoids its type lookup, except for subclasses. Returns nullptr if __init__ has not run.
const BoundClient* client_of(PyObject* self) {
  if (Py_TYPE(self) != client_type) return py::cast<const BoundClient*>(py::handle(self));
  return static_cast<const BoundClient*>(
      reinterpret_cast<py::detail::instance*>(self)->get_value_and_holder().value_ptr());
}

// Loads the data into the CPU cache while Python allocates the bytes object.
void prefetch(std::string_view data) {
  const size_t size = std::min(data.size(), kPrefetchBytes);
  for (size_t at = 0; at < size; at += kCacheLineBytes) __builtin_prefetch(data.data() + at);
}

// Returns a new reference on a memory hit. Otherwise returns nullptr without setting an exception.
PyObject* try_read(PyObject* self, PyObject* path) noexcept try {
  const BoundClient* const bound = client_of(self);
  if (bound == nullptr || bound->client == nullptr) return nullptr;
  // Offset 0 and size 0 select the whole file.
  const auto hit = bound->client->reader().try_read(Context(), text_of(path, "path"), 0, 0);
  if (!hit) return nullptr;
  prefetch(hit->view());
  return bytes_object(hit->view()).release().ptr();
} catch (...) {  // the fallback repeats the call and reports any error
  PyErr_Clear();
  return nullptr;
}

PyObject* direct_read(PyObject* self, PyObject* const* arguments, Py_ssize_t count, PyObject* names) noexcept {
  if (count == 1 && names == nullptr && PyUnicode_CheckExact(arguments[0])) {
    if (PyObject* const hit = try_read(self, arguments[0])) return hit;
  }
  PyObject* const fallback = PyObject_GetAttrString(self, kFallbackMethod);
  if (fallback == nullptr) return nullptr;
  PyObject* const result =
      block_if_finalizing([&] { return PyObject_Vectorcall(fallback, arguments, static_cast<size_t>(count), names); });
  Py_DECREF(fallback);
  return result;
}

PyMethodDef method(const char* name, const char* signature) {
  // CPython stores all signatures as PyCFunction and distinguishes them by the flags.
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
  for (PyMethodDef& definition : methods) {
    type.attr(definition.ml_name) =
        py::reinterpret_steal<py::object>(PyDescr_NewMethod(reinterpret_cast<PyTypeObject*>(type.ptr()), &definition));
  }
}

}  // namespace ragfs::python
