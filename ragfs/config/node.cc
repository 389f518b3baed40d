#include "ragfs/config/node.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>
#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <sstream>

#include "ragfs/base/file_io.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

constexpr size_t kMaxNodes = 100'000;

struct Converter {
  std::string_view file;
  size_t nodes = 0;

  std::unexpected<Error> error(const YAML::Mark& mark, std::string_view message) const {
    return fail(ErrorCode::config, fmt::format("{}:{}:{}: {}", file, mark.line + 1, mark.column + 1, message));
  }

  Result<Node> convert_map(const YAML::Node& from, Node node, int depth) {
    for (const auto& pair : from) {
      if (!pair.first.IsScalar()) return error(pair.first.Mark(), "a key must be a scalar");
      NodeEntry entry{pair.first.Scalar(), pair.first.Mark().line + 1, {}};
      for (const NodeEntry& earlier : node.entries) {
        if (earlier.key == entry.key) {
          return error(pair.first.Mark(),
                       fmt::format("duplicate key \"{}\" (first on line {})", entry.key, earlier.line));
        }
      }
      RAGFS_ASSIGN_OR_RETURN(auto value, convert(pair.second, depth + 1));
      entry.value = std::move(value);
      if (entry.value.line == 0) entry.value.line = entry.line;
      node.entries.push_back(std::move(entry));
    }
    return node;
  }

  Result<Node> convert(const YAML::Node& from, int depth) {
    if (++nodes > kMaxNodes) return error(from.Mark(), fmt::format("more than {} values", kMaxNodes));
    if (depth > kMaxConfigDepth) {
      return error(from.Mark(), fmt::format("nested deeper than {} levels", kMaxConfigDepth));
    }
    Node node;
    node.line = from.Mark().is_null() ? 0 : from.Mark().line + 1;
    switch (from.Type()) {
      case YAML::NodeType::Undefined:
      case YAML::NodeType::Null: return node;
      case YAML::NodeType::Scalar:
        node.kind = Node::Kind::scalar;
        node.text = from.Scalar();
        node.quoted = from.Tag() == "!";  // the tag that yaml-cpp gives a quoted scalar
        return node;
      case YAML::NodeType::Sequence:
        node.kind = Node::Kind::sequence;
        for (const auto& item : from) {
          RAGFS_ASSIGN_OR_RETURN(auto value, convert(item, depth + 1));
          node.items.push_back(std::move(value));
        }
        return node;
      case YAML::NodeType::Map: node.kind = Node::Kind::map; return convert_map(from, std::move(node), depth);
    }
    return error(from.Mark(), "unknown value type");
  }
};

// Records the line on which the value of the most recent document begins.
class DocumentLines final : public YAML::EventHandler {
 public:
  void OnDocumentStart(const YAML::Mark&) override { line_ = 0; }
  void OnDocumentEnd() override {}
  void OnNull(const YAML::Mark& mark, YAML::anchor_t) override { record(mark); }
  void OnAlias(const YAML::Mark& mark, YAML::anchor_t) override { record(mark); }
  void OnScalar(const YAML::Mark& mark, const std::string&, YAML::anchor_t, const std::string&) override {
    record(mark);
  }
  void OnSequenceStart(const YAML::Mark& mark, const std::string&, YAML::anchor_t, YAML::EmitterStyle::value) override {
    record(mark);
  }
  void OnSequenceEnd() override {}
  void OnMapStart(const YAML::Mark& mark, const std::string&, YAML::anchor_t, YAML::EmitterStyle::value) override {
    record(mark);
  }
  void OnMapEnd() override {}
  int line() const { return line_ == 0 ? 1 : line_; }

 private:
  void record(const YAML::Mark& mark) {
    if (line_ == 0) line_ = mark.line + 1;
  }
  int line_ = 0;
};

// Returns the line on which a second document begins, or 0 if there is none. YAML::LoadAll() is not usable, because it
// loops forever on input such as `,`.
int second_document_line(const std::string& text) {
  std::istringstream stream(text);
  YAML::Parser parser(stream);
  DocumentLines lines;
  return parser.HandleNextDocument(lines) && parser.HandleNextDocument(lines) ? lines.line() : 0;
}

}  // namespace

const Node* Node::find(std::string_view key) const {
  for (const NodeEntry& entry : entries) {
    if (entry.key == key) return &entry.value;
  }
  return nullptr;
}

std::string Node::describe() const {
  switch (kind) {
    case Kind::null: return "null";
    case Kind::scalar:
      // Possibly a URL, or an entry with a secret that a missing comma or space has joined to this value.
      if (text.find_first_of(":@=") != std::string::npos) return "this text";
      return quoted ? fmt::format("\"{}\"", text) : text;
    case Kind::sequence: return "a list";
    case Kind::map: return "a section";
  }
  return "null";
}

bool is_json_document(std::string_view text) {
  if (text.starts_with("\xEF\xBB\xBF")) text.remove_prefix(3);  // a byte order mark
  const size_t first = text.find_first_not_of(" \t\r\n");
  return first != std::string_view::npos && text[first] == '{';
}

Result<void> check_config_text(std::string_view text, std::string_view file) {
  if (text.size() > kMaxConfigBytes) {
    return fail(ErrorCode::config,
                fmt::format("{}: larger than {} bytes; not a configuration file", file, kMaxConfigBytes));
  }
  if (text.find('\0') != std::string_view::npos) {
    return fail(ErrorCode::config, fmt::format("{}: contains a NUL byte; not a configuration file", file));
  }
  return {};
}

Result<Node> parse_document(std::string_view text, std::string_view file) {
  RAGFS_RETURN_IF_ERROR(check_config_text(text, file));
  try {
    const std::string yaml(text);
    if (const int line = second_document_line(yaml); line > 0) {
      return fail(ErrorCode::config, fmt::format("{}:{}: a second document begins; one is expected", file, line));
    }
    Converter converter{file};
    return converter.convert(YAML::Load(yaml), 0);
  } catch (const YAML::Exception& e) {
    const int line = e.mark.is_null() ? 1 : e.mark.line + 1;
    const int column = e.mark.is_null() ? 1 : e.mark.column + 1;
    const std::string reason = e.msg.substr(0, e.msg.find(": "));  // the rest quotes the file
    return fail(ErrorCode::config, fmt::format("{}:{}:{}: not valid YAML: {}", file, line, column, reason));
  }
}

Result<std::string> read_config_text(const std::string& file) {
  const int fd = ::open(file.c_str(), O_RDONLY | O_CLOEXEC | O_NONBLOCK);  // do not block on a FIFO
  const auto read_error = [&](int error) {
    return fail(ErrorCode::config, fmt::format("{}: cannot be read: {}", file, std::strerror(error)), error);
  };
  if (fd < 0) return read_error(errno);
  const OwnedFd closer(PosixFiles::system(), fd);
  if (::fcntl(fd, F_SETFL, 0) != 0) return read_error(errno);  // but wait for a writer that has the pipe open
  std::string text;
  char buffer[65536];
  while (text.size() <= kMaxConfigBytes) {
    const ssize_t got = TEMP_FAILURE_RETRY(::read(fd, buffer, sizeof buffer));
    if (got < 0) return read_error(errno);
    if (got == 0) break;
    text.append(buffer, static_cast<size_t>(got));
  }
  return text;
}

}  // namespace ragfs
