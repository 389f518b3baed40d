// Python bindings of PrivacyMatcher, which replaces known secrets in a text with references, and PrivacyExtractor,
// which finds probable credentials. The logic is in openviking/privacy/. Argument errors use upstream's messages.
//
// Results (begin and end are indexes into the Python str):
//   sanitize          (text, hits, ambiguous)
//   sanitize_limited  (text, hits, ambiguous, too_many)
//   find_limited      (hits, ambiguous, too_many)
//   extract           [(begin, end, kind)]
// `hits` is [(begin, end, reference)]. `ambiguous` lists the references of each hit that has several. If there are more
// than max_replacements hits, `too_many` is True, both lists are empty and the text is unchanged.
#include <array>
#include <utility>

#include "openviking/privacy/privacy_extractor.h"
#include "openviking/privacy/privacy_matcher.h"
#include "python/bind.h"

namespace ragfs::python {
namespace {

using py::arg;

std::u32string code_points_of(py::handle object, const char* argument) {
  (void)text_of(object, argument);  // raises unless it is a str with valid Unicode
  std::u32string out(static_cast<size_t>(PyUnicode_GET_LENGTH(object.ptr())), U'\0');
  static_assert(sizeof(char32_t) == sizeof(Py_UCS4));
  if (!out.empty() && PyUnicode_AsUCS4(object.ptr(), reinterpret_cast<Py_UCS4*>(out.data()),
                                       static_cast<Py_ssize_t>(out.size()), 0) == nullptr) {
    throw py::error_already_set();
  }
  return out;
}

py::object text_object(std::u32string_view text) {
  return py::reinterpret_steal<py::object>(
      PyUnicode_FromKindAndData(PyUnicode_4BYTE_KIND, text.data(), static_cast<Py_ssize_t>(text.size())));
}

uint64_t unsigned_of(py::handle object, const char* argument) {
  const int64_t number = number_of(object, argument);
  if (number < 0) throw_error({"OverflowError", "can't convert negative int to unsigned"});
  return static_cast<uint64_t>(number);
}

std::unique_ptr<openviking::PrivacyMatcher> make_matcher(py::handle references, py::handle placeholder) {
  constexpr const char* kArgument = "references_by_value";
  if (!PyDict_Check(references.ptr())) throw_cast_error(references, kArgument, "dict");
  std::map<std::string, std::vector<std::string>> out;
  for (const auto& [secret, names] : py::reinterpret_borrow<py::dict>(references)) {
    if (PyUnicode_Check(names.ptr())) {
      throw_type_error("argument 'references_by_value': Can't extract `str` to `Vec`");
    }
    if (!PySequence_Check(names.ptr())) throw_cast_error(names, kArgument, "Sequence");
    std::vector<std::string>& secret_references = out[std::string(text_of(secret, kArgument))];
    for (const py::object name : py::reinterpret_borrow<py::sequence>(names)) {
      secret_references.emplace_back(text_of(name, kArgument));
    }
  }
  std::string placeholder_text(text_of(placeholder, "ambiguous_placeholder"));
  return value_or_throw(
      without_gil([&] { return openviking::PrivacyMatcher::compile(std::move(out), std::move(placeholder_text)); }));
}

// The parts of a result.
struct Sanitized {
  py::object text;
  py::list hits;
  py::list ambiguous;
};

// Converts ascending offsets in the UTF-8 of a str to its indexes.
class IndexCounter {
 public:
  explicit IndexCounter(py::handle content)
      : text_(text_of(content, "content")), is_ascii_(PyUnicode_IS_ASCII(content.ptr()) != 0) {}

  size_t index_of(size_t offset) {
    if (is_ascii_) return offset;
    index_ += openviking::count_code_points(text_.substr(offset_, offset - offset_));
    offset_ = offset;
    return index_;
  }

 private:
  const std::string_view text_;
  const bool is_ascii_;
  size_t offset_ = 0;
  size_t index_ = 0;
};

enum class WithText : bool { no, yes };

// The text is joined from slices of `content`, which is much faster than decoding its UTF-8 again.
Sanitized result_of(const openviking::PrivacyMatcher& matcher, py::handle content, const openviking::PrivacyHits& hits,
                    WithText with_text) {
  Sanitized out{.text = py::none(), .hits = py::list(hits.size()), .ambiguous = py::list()};
  const py::tuple pieces(with_text == WithText::yes ? 2 * hits.size() + 1 : 0);
  const auto slice = [&](size_t begin, size_t end) {
    return checked_object(
        PyUnicode_Substring(content.ptr(), static_cast<Py_ssize_t>(begin), static_cast<Py_ssize_t>(end)));
  };
  const auto set_piece = [&](size_t i, py::object piece) {
    PyTuple_SET_ITEM(pieces.ptr(), static_cast<Py_ssize_t>(i), piece.release().ptr());
  };
  std::array<std::pair<size_t, py::object>, 16> replacements;  // by secret, so that its hits usually share one str
  IndexCounter counter(content);
  size_t end = 0;
  for (size_t i = 0; i < hits.size(); ++i) {
    auto& [secret, replacement] = replacements[hits[i].secret % replacements.size()];
    if (!replacement || secret != hits[i].secret) replacement = python::text_object(matcher.replacement_of(hits[i]));
    secret = hits[i].secret;
    const size_t begin = counter.index_of(hits[i].begin);
    if (with_text == WithText::yes) {
      set_piece(2 * i, slice(end, begin));
      set_piece(2 * i + 1, replacement);
    }
    end = counter.index_of(hits[i].end);
    PyList_SET_ITEM(out.hits.ptr(), static_cast<Py_ssize_t>(i),
                    py::make_tuple(begin, end, replacement).release().ptr());
    if (matcher.is_ambiguous(hits[i])) out.ambiguous.append(py::cast(matcher.references_of(hits[i])));
  }
  if (with_text == WithText::yes) {
    set_piece(2 * hits.size(), slice(end, static_cast<size_t>(PyUnicode_GET_LENGTH(content.ptr()))));
    out.text = checked_object(PyUnicode_Join(py::str().ptr(), pieces.ptr()));
  }
  return out;
}

// A short text takes less time than a release of the GIL.
template <typename Function>
auto without_gil_if_long(size_t text_size, const Function& function) {
  constexpr size_t kMaxShortSize = 4'096;
  return text_size <= kMaxShortSize ? function() : without_gil(function);
}

py::object sanitize(const openviking::PrivacyMatcher& self, py::handle content) {
  const std::string_view text = text_of(content, "content");
  const auto found = without_gil_if_long(text.size(), [&] { return self.find(text, UINT64_MAX); });
  const Sanitized result = result_of(self, content, *found, WithText::yes);
  return py::make_tuple(result.text, result.hits, result.ambiguous);
}

py::object sanitize_limited(const openviking::PrivacyMatcher& self, py::handle content, py::handle max_replacements) {
  const std::string_view text = text_of(content, "content");
  const uint64_t max_hits = unsigned_of(max_replacements, "max_replacements");
  const auto found = without_gil_if_long(text.size(), [&] { return self.find(text, max_hits); });
  if (!found) return py::make_tuple(content, py::list(), py::list(), true);
  const Sanitized result = result_of(self, content, *found, WithText::yes);
  return py::make_tuple(result.text, result.hits, result.ambiguous, false);
}

py::object find_limited(const openviking::PrivacyMatcher& self, py::handle content, py::handle max_replacements,
                        py::handle max_bytes) {
  const std::string_view text = text_of(content, "content");
  const uint64_t max_hits = unsigned_of(max_replacements, "max_replacements");
  if (text.size() > unsigned_of(max_bytes, "max_content_bytes")) {
    throw_error({"OverflowError", "Content exceeds the Privacy sanitizer size limit"});
  }
  const auto found = without_gil_if_long(text.size(), [&] { return self.find(text, max_hits); });
  if (!found) return py::make_tuple(py::list(), py::list(), true);
  const Sanitized result = result_of(self, content, *found, WithText::no);
  return py::make_tuple(result.hits, result.ambiguous, false);
}

py::list extract(py::handle content, py::handle field_name) {
  std::u32string text = code_points_of(content, "content");
  std::optional<std::u32string> field;
  if (!field_name.is_none()) field = code_points_of(field_name, "field_name");
  const auto spans = value_or_throw(
      without_gil_if_long(text.size(), [&] { return openviking::extract_credentials(std::move(text), field); }));
  py::list out;
  for (const openviking::PrivacySpan& span : spans) {
    out.append(py::make_tuple(span.begin, span.end, text_object(span.kind)));
  }
  return out;
}

struct Extractor {};  // Python's PrivacyExtractor, which has no state

}  // namespace

void bind_privacy(py::module_& module) {
  py::class_<openviking::PrivacyMatcher>(module, "PrivacyMatcher")
      .def(py::init(&make_matcher), arg("references_by_value"),
           arg("ambiguous_placeholder") = "{{ov_privacy:ambiguous}}")
      .def("sanitize", sanitize, arg("content"))
      .def("sanitize_limited", sanitize_limited, arg("content"), arg("max_replacements"))
      .def("find_limited", find_limited, arg("content"), arg("max_replacements"), arg("max_content_bytes"));
  py::class_<Extractor>(module, "PrivacyExtractor")
      .def(py::init<>())
      .def(
          "extract", [](const Extractor&, py::handle content, py::handle field) { return extract(content, field); },
          arg("content"), arg("field_name") = py::none())
      .def(
          "is_sensitive_key",
          [](const Extractor&, py::handle key) { return openviking::is_sensitive_name(code_points_of(key, "key")); },
          arg("key"));
}

}  // namespace ragfs::python
