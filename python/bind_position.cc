#include "python/bind_position.h"

#include <pybind11/stl.h>

#include <algorithm>
#include <cerrno>
#include <cstdint>
#include <cstdio>
#include <optional>
#include <utility>

#include "python/convert.h"
#include "python/gil.h"

namespace ragfs::python {
namespace {

// The position in a file whose size does not change. It may be beyond the end.
class FilePosition {
 public:
  explicit FilePosition(int64_t file_bytes) : file_bytes_(file_bytes) {}

  int64_t seek(int64_t offset, int whence) {
    require_open();
    int64_t origin = whence == SEEK_CUR ? offset_ : 0;
    if (whence == SEEK_END) origin = file_bytes_;
    const bool is_known = whence == SEEK_SET || whence == SEEK_CUR || whence == SEEK_END;
    int64_t target = 0;
    if (!is_known || __builtin_add_overflow(origin, offset, &target) || target < 0) {
      errno = EINVAL;
      PyErr_SetFromErrno(PyExc_OSError);
      throw py::error_already_set();
    }
    offset_ = target;
    return target;
  }

  // Advances by up to `bytes`, or to the end if that is negative. Returns the old and the new position.
  std::pair<int64_t, int64_t> take(int64_t bytes) {
    require_open();
    const int64_t start = offset_;
    const int64_t rest = std::max<int64_t>(file_bytes_ - start, 0);
    offset_ += bytes < 0 ? rest : std::min(bytes, rest);
    return {start, offset_};
  }

  // Returns false, and does nothing, if another thread has moved the position away from `expected`.
  bool replace(int64_t expected, int64_t offset) {
    if (offset_ != expected) return false;
    offset_ = offset;
    return true;
  }

  void close() { is_closed_ = true; }

 private:
  void require_open() const {
    if (is_closed_) throw py::value_error("I/O operation on closed file");
  }

  const int64_t file_bytes_;
  int64_t offset_ = 0;
  bool is_closed_ = false;
};

int64_t seek_in_reader(const py::object& file, int64_t offset, int whence) {
  return file.attr("_position").cast<FilePosition&>().seek(offset, whence);
}

// Takes the next `bytes` of `file`, and returns the result of its `method` for that range.
template <typename... Arguments>
py::object read_next_range(const py::object& file, int64_t bytes, const char* method, const Arguments&... arguments) {
  const py::object owner = file.attr("_position");
  auto& position = owner.cast<FilePosition&>();
  const auto [start, end] = position.take(bytes);
  try {
    return call_python(file.attr("_content").attr(method), start, end, arguments...);
  } catch (const py::error_already_set&) {
    position.replace(end, start);  // a caller that tries again must not skip the range
    throw;
  }
}

py::object read_from_reader(const py::object& file, std::optional<int64_t> size) {
  return read_next_range(file, size.value_or(-1), "read");
}

py::object read_from_reader_into(const py::object& file, const py::buffer& buffer) {
  const py::buffer_info view = buffer.request(/*writable=*/true);
  return read_next_range(file, view.size * view.itemsize, "read_into", buffer);
}

// Unlike a built-in function, the result gets the object as its first argument if it is the attribute of a class.
py::object as_python_method(const py::cpp_function& function) {
  return checked_object(PyInstanceMethod_New(function.ptr()));
}

}  // namespace

void bind_position(py::module_& module) {
  using py::arg;
  py::class_<FilePosition>(module, "_Position")
      .def(py::init<int64_t>(), arg("file_bytes"))
      .def("replace", &FilePosition::replace, arg("expected"), arg("offset"))
      .def("close", &FilePosition::close);
  module.attr("_reader_seek") =
      as_python_method({&seek_in_reader, py::name("seek"), arg("self"), arg("offset"), arg("whence") = SEEK_SET});
  module.attr("_reader_read") = as_python_method({&read_from_reader, py::name("read"), arg("self"), arg("size") = -1});
  module.attr("_reader_readinto") =
      as_python_method({&read_from_reader_into, py::name("readinto"), arg("self"), arg("buffer")});
}

}  // namespace ragfs::python
