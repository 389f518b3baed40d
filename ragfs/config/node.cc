#include "ragfs/config/node.h"

#include <fcntl.h>
#include <fmt/format.h>
#include <unistd.h>
#include <yaml-cpp/eventhandler.h>
#include <yaml-cpp/yaml.h>

#include <algorithm>
#include <cerrno>
#include <cstring>
#include <map>
#include <optional>
#include <sstream>

#include "ragfs/base/file_io.h"
#include "ragfs/base/result_macros.h"

namespace ragfs {
namespace {

constexpr size_t kMaxNodes = 100'000;
constexpr size_t kMaxExpandedBytes = 16 << 20;  // Each alias copies the keys and values of its anchor.

struct Converter {
  std::string_view file;
  size_t nodes = 0;
  size_t text_bytes = 0;

  std::unexpected<Error> error(const YAML::Mark& mark, std::string_view message) const {
    return fail(ErrorCode::config, fmt::format("{}:{}:{}: {}", file, mark.line + 1, mark.column + 1, message));
  }

  Result<Node> convert_map(const YAML::Node& from, Node node, int depth) {
    std::map<std::string, int> lines;
    for (const auto& pair : from) {
      if (!pair.first.IsScalar()) return error(pair.first.Mark(), "a key must be a scalar");
      NodeEntry entry{pair.first.Scalar(), pair.first.Mark().line + 1, {}};
      if (const auto [earlier, is_new] = lines.emplace(entry.key, entry.line); !is_new) {
        return error(pair.first.Mark(),
                     fmt::format("duplicate key \"{}\" (first on line {})", entry.key, earlier->second));
      }
      text_bytes += entry.key.size();
      RAGFS_ASSIGN_OR_RETURN(auto value, convert(pair.second, depth + 1));
      entry.value = std::move(value);
      if (entry.value.line == 0) entry.value.line = entry.line;
      node.entries.push_back(std::move(entry));
    }
    return node;
  }

  Result<Node> convert(const YAML::Node& from, int depth) {
    if (++nodes > kMaxNodes) return error(from.Mark(), fmt::format("more than {} values", kMaxNodes));
    if (from.IsScalar()) text_bytes += from.Scalar().size();
    if (text_bytes > kMaxExpandedBytes) {
      return error(from.Mark(), fmt::format("the aliases expand to more than {} bytes", kMaxExpandedBytes));
    }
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
        node.is_literal = from.Tag() == "tag:yaml.org,2002:str";
        node.quoted = node.is_literal || from.Tag() == "!";  // the tag that yaml-cpp gives a quoted scalar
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

// A scalar that may be quoted.
struct QuotedScalar {
  YAML::Mark start;
  bool holds_key = false;  // its text looks like `key: value`
};

bool holds_key(std::string_view text) {
  return text.contains(": ") || text.contains(":\t") || text.contains(":\n") || text.ends_with(':');
}

struct UnknownTag {
  YAML::Mark start;
  std::string shown;  // empty if the tag may be a password that lacks its quotes
};

// Records the line on which the value of the most recent document begins, the most recent scalar if it is quoted, the
// first scalars that hold a key, and the first tag that has no meaning here.
class DocumentLines final : public YAML::EventHandler {
 public:
  void OnDocumentStart(const YAML::Mark&) override { line_ = 0; }
  void OnDocumentEnd() override {}
  void OnNull(const YAML::Mark& mark, YAML::anchor_t) override { record(mark); }
  void OnAlias(const YAML::Mark& mark, YAML::anchor_t) override { record(mark); }
  void OnScalar(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t, const std::string& text) override {
    record(mark);
    check_tag(mark, tag, {"str", "int", "float", "bool"}, /*has_value=*/!text.empty());
    quoted_.reset();
    if (tag == "?") return;  // a plain scalar
    quoted_ = QuotedScalar{.start = mark, .holds_key = holds_key(text)};
    if (!quoted_->holds_key) return;
    if (!with_key_) with_key_ = mark;
    if (!with_key_and_break_ && text.contains('\n')) with_key_and_break_ = mark;
  }
  void OnSequenceStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t,
                       YAML::EmitterStyle::value) override {
    record(mark);
    check_tag(mark, tag, {"seq"});
  }
  void OnSequenceEnd() override {}
  void OnMapStart(const YAML::Mark& mark, const std::string& tag, YAML::anchor_t, YAML::EmitterStyle::value) override {
    record(mark);
    check_tag(mark, tag, {"map"});
  }
  void OnMapEnd() override {}
  int line() const { return line_ == 0 ? 1 : line_; }
  const std::optional<QuotedScalar>& last_quoted() const { return quoted_; }
  const std::optional<YAML::Mark>& first_with_key() const { return with_key_; }
  const std::optional<YAML::Mark>& first_with_key_and_break() const { return with_key_and_break_; }
  const std::optional<UnknownTag>& first_unknown_tag() const { return unknown_tag_; }

 private:
  // `known` are the standard tags that fit the node. yaml-cpp gives a node without a tag the tag "?" or "!".
  void check_tag(const YAML::Mark& mark, std::string_view tag, std::initializer_list<std::string_view> known,
                 bool has_value = true) {
    constexpr std::string_view kStandard = "tag:yaml.org,2002:";
    if (unknown_tag_ || tag.empty() || tag == "?" || tag == "!") return;
    const std::string_view name = tag.starts_with(kStandard) ? tag.substr(kStandard.size()) : "";
    if (std::ranges::count(known, name) > 0) return;
    unknown_tag_ = UnknownTag{mark, !has_value     ? ""
                                    : name.empty() ? fmt::format(" {}", tag)
                                                   : fmt::format(" !!{}", name)};
  }
  void record(const YAML::Mark& mark) {
    if (line_ == 0) line_ = mark.line + 1;
  }
  int line_ = 0;
  std::optional<QuotedScalar> quoted_;
  std::optional<YAML::Mark> with_key_;
  std::optional<YAML::Mark> with_key_and_break_;
  std::optional<UnknownTag> unknown_tag_;
};

struct YamlScan {
  DocumentLines lines;
  bool has_second_document = false;
  std::optional<YAML::Exception> error;
};

// Reads at most two documents. YAML::LoadAll() is not usable, because it loops forever on input such as `,`.
void scan_yaml(const std::string& text, YamlScan& scan) {
  std::istringstream input(text);
  try {
    YAML::Parser parser(input);
    scan.has_second_document = parser.HandleNextDocument(scan.lines) && parser.HandleNextDocument(scan.lines);
  } catch (const YAML::Exception& error) {
    scan.error.emplace(error);
  }
}

// yaml-cpp accepts the end of the file inside quotes if a line break precedes it, so this appends other characters.
// They are four bytes, which are whole characters in each encoding that yaml-cpp reads.
bool ends_inside_quotes(const std::string& text) {
  YamlScan scan;
  scan_yaml(text + "####", scan);
  return scan.error && scan.error->msg == YAML::ErrorMsg::EOF_IN_SCALAR;
}

bool is_indented_with_tab(std::string_view text, int line_index) {
  for (int i = 0; i < line_index; ++i) text.remove_prefix(text.contains('\n') ? text.find('\n') + 1 : text.size());
  return text.substr(0, text.find_first_not_of(" \t")).contains('\t');
}

std::unexpected<Error> yaml_error(std::string_view file, const YAML::Mark& mark, std::string_view reason) {
  const int line = mark.is_null() ? 1 : mark.line + 1;
  const int column = mark.is_null() ? 1 : mark.column + 1;
  return fail(ErrorCode::config, fmt::format("{}:{}:{}: not valid YAML: {}", file, line, column, reason));
}

// Two stray quotes, or too much indentation below `>`, are valid YAML, but turn the keys of those lines into text.
// `suspect` is the first scalar that holds a key.
Result<void> check_no_keys_in_values(const std::string& text, std::string_view file, const YAML::Mark& suspect) {
  constexpr std::string_view kAdvice = "check its quotes, and the indentation of the next lines";
  if (text.contains('\0')) {  // The lines of such a text cannot be doubled byte by byte.
    return fail(ErrorCode::config, fmt::format("{}:{}: this value contains a key; {}. If it is right: {}", file,
                                               suspect.line + 1, kAdvice, kNulBytesAdvice));
  }
  // The parser turns a single line break in a value into a space, but keeps one of two.
  std::string doubled;
  for (const char c : text) doubled.append(c == '\n' ? 2 : 1, c);
  YamlScan scan;
  scan_yaml(doubled, scan);
  const std::optional<YAML::Mark>& start = scan.lines.first_with_key_and_break();
  if (!start) return {};
  return fail(ErrorCode::config, fmt::format("{}:{}: this value spans several lines and contains a key; {}", file,
                                             start->line / 2 + 1, kAdvice));
}

// For UTF-16 and UTF-32 in either byte order, where a line ending is a pair of bytes of which one is NUL.
bool has_lone_wide_return(std::string_view text) {
  bool follows_return = false;
  for (size_t at = 0; at + 1 < text.size(); at += 2) {
    if (text[at] == '\0' && text[at + 1] == '\0') continue;
    const auto is = [&](char c) {
      return (text[at] == c && text[at + 1] == 0) || (text[at] == 0 && text[at + 1] == c);
    };
    if (follows_return && !is('\n')) return true;
    follows_return = is('\r');
  }
  return false;
}

Result<void> check_yaml_syntax(const std::string& text, std::string_view file) {
  YamlScan scan;
  scan_yaml(text + "\n", scan);  // with the line break, the parser reports where a quote without an end begins
  const std::optional<QuotedScalar>& quoted = scan.lines.last_quoted();
  if (quoted && ends_inside_quotes(text)) {
    return yaml_error(file, quoted->start, "the closing quote is missing");
  }
  if (scan.has_second_document) {
    return fail(ErrorCode::config,
                fmt::format("{}:{}: a second document begins; one is expected", file, scan.lines.line()));
  }
  if (const std::optional<UnknownTag>& tag = scan.lines.first_unknown_tag(); tag && !scan.error) {
    return fail(ErrorCode::config,
                fmt::format("{}:{}:{}: unknown tag{}; write the value itself, and quote a text that starts with !",
                            file, tag->start.line + 1, tag->start.column + 1, tag->shown));
  }
  if (!scan.error) {
    const std::optional<YAML::Mark>& suspect = scan.lines.first_with_key();
    return suspect ? check_no_keys_in_values(text, file, *suspect) : Result<void>();
  }
  const YAML::Mark& mark = scan.error->mark;
  std::string reason = scan.error->msg.substr(0, scan.error->msg.find(": "));  // the rest quotes the file
  if (quoted && quoted->holds_key)
    reason += fmt::format("; is a closing quote missing on line {}?", quoted->start.line + 1);
  if (is_indented_with_tab(text, mark.line)) reason += "; indent with spaces, not with tabs";
  if (text.contains("\xC2\xA0")) reason += "; replace the file's no-break spaces (U+00A0) with ordinary ones";
  if (text.contains('\0')) reason += fmt::format("; {}", kNulBytesAdvice);
  return yaml_error(file, mark, reason);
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
  text.remove_prefix(std::min(first, text.size()));
  return text.starts_with('{') || text.starts_with("//") || text.starts_with("/*");
}

Result<void> check_config_text(std::string_view text, std::string_view file) {
  if (text.size() > kMaxConfigBytes) {
    return fail(ErrorCode::config,
                fmt::format("{}: larger than {} bytes; not a configuration file", file, kMaxConfigBytes));
  }
  // A crash can leave zeros in place of a file's end. Inside a comment, the parser would skip them.
  if (text.contains(std::string(8, '\0'))) {
    return fail(ErrorCode::config,
                fmt::format("{}: has a run of NUL bytes; it is damaged, or not a configuration file", file));
  }
  return {};
}

Result<Node> parse_document(std::string_view text, std::string_view file) {
  RAGFS_RETURN_IF_ERROR(check_config_text(text, file));
  std::string yaml(text);
  // In YAML, a carriage return alone ends a line too, but yaml-cpp would continue a comment beyond it. In a text with
  // NUL bytes, which is not UTF-8, that byte can be half of another character.
  if (!text.contains('\0')) {
    for (size_t i = 0; i < yaml.size(); ++i) {
      if (yaml[i] == '\r' && yaml[i + 1] != '\n') yaml[i] = '\n';
    }
  } else if (has_lone_wide_return(text)) {
    return fail(ErrorCode::config,
                fmt::format("{}: a line ends with a carriage return alone, and {}", file, kNulBytesAdvice));
  }
  RAGFS_RETURN_IF_ERROR(check_yaml_syntax(yaml, file));
  try {
    const YAML::Node root = YAML::Load(yaml);
    // yaml-cpp also reads UTF-16, but a document in braces is an ov.conf, which OpenViking reads only as UTF-8.
    if (root.IsMap() && root.Style() == YAML::EmitterStyle::Flow && text.contains('\0')) {
      return fail(ErrorCode::config, fmt::format("{}: {}", file, kNulBytesAdvice));
    }
    Converter converter{file};
    return converter.convert(root, 0);
  } catch (const YAML::Exception& error) {
    return yaml_error(file, error.mark, error.msg.substr(0, error.msg.find(": ")));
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
