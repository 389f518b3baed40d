// The phrases are those of OpenViking 0.5.2. tests/upstream/error_texts_worker.py checks them against its source.
#include "openviking/client/error_text.h"

#include <algorithm>
#include <cctype>
#include <initializer_list>
#include <string_view>

namespace ragfs::openviking {
namespace {

using Phrases = std::initializer_list<std::string_view>;

constexpr size_t kStatusDigits = 3;

bool is_same_letter(char in_text, char lower_case) {
  return static_cast<char>(std::tolower(static_cast<unsigned char>(in_text))) == lower_case;
}

// Replaces the spaces and underscores of `phrase` by hyphens wherever `text` has it. A single word gets a hyphen in its
// middle.
void break_phrase(std::string& text, std::string_view phrase) {
  const auto is_separator = [](char c) { return c == ' ' || c == '_'; };
  for (size_t from = 0;;) {
    const auto found = std::ranges::search(text.begin() + static_cast<std::ptrdiff_t>(from), text.end(), phrase.begin(),
                                           phrase.end(), is_same_letter);
    if (found.empty()) return;
    from = static_cast<size_t>(found.begin() - text.begin());
    if (std::ranges::any_of(phrase, is_separator)) {
      std::ranges::replace_if(found, is_separator, '-');
    } else {
      text.insert(from + phrase.size() / 2, 1, '-');
    }
  }
}

void break_phrases(std::string& text, Phrases phrases) {
  for (const std::string_view phrase : phrases) break_phrase(text, phrase);
}

// Appends an underscore to each number of three digits that ends a word and that `is_misleading` accepts.
void break_statuses(std::string& text, const auto& is_misleading) {
  const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
  const auto is_in_word = [&](size_t at) {
    return at < text.size() && (std::isalnum(static_cast<unsigned char>(text[at])) != 0 || text[at] == '_');
  };
  for (size_t at = 0; at + kStatusDigits <= text.size(); ++at) {
    const std::string_view number = std::string_view(text).substr(at, kStatusDigits);
    if (!std::ranges::all_of(number, is_digit) || is_in_word(at + kStatusDigits)) continue;
    // OpenViking also recognizes a number that directly follows one of these words.
    const auto follows = [&](std::string_view word) {
      return at >= word.size() && std::ranges::equal(text.substr(at - word.size(), word.size()), word, is_same_letter);
    };
    const bool is_separate = at == 0 || !is_in_word(at - 1) || follows("status") || follows("code") || follows("http");
    if (is_separate && is_misleading(number)) text.insert(at + kStatusDigits, 1, '_');
  }
}

void break_statuses_among(std::string& text, Phrases statuses) {
  break_statuses(text, [&](std::string_view number) { return std::ranges::find(statuses, number) != statuses.end(); });
}

bool reports_absence(const ClientError& error) {
  // A snapshot reports all errors of files as RuntimeError. Other classes with this cause mean a lost database.
  return error.type.ends_with("NotFoundError") || (error.type == "RuntimeError" && error.cause == ErrorCode::not_found);
}

// Whether the error concerns the state of a file, so that a retry cannot help.
bool is_lasting(const ClientError& error) {
  using enum ErrorCode;
  if (reports_absence(error) || error.type == "AGFSAlreadyExistsError" || error.type == "AGFSInvalidPathError") {
    return true;
  }
  return std::ranges::any_of(std::initializer_list<ErrorCode>{not_a_directory, is_a_directory, directory_not_empty,
                                                              invalid_data, permission_denied},
                             [&](ErrorCode code) { return error.cause == code; });
}

// OpenViking's map_exception() has no rule for AGFSPluginError and RuntimeError, and takes the HTTP status of its reply
// from their text.
void break_wrong_causes(std::string& text, const ClientError& error) {
  using enum ErrorCode;
  for (const ErrorCode code :
       {not_a_directory, is_a_directory, directory_not_empty, permission_denied, already_exists, invalid_operation}) {
    if (error.cause != code) break_phrase(text, kind_label(code));
  }
  if (error.cause != permission_denied) break_phrase(text, "access denied");
  break_phrases(text, {"regex parse error", "invalid regular expression"});
}

// OpenViking applies its rules for the errors of a model's API to all errors. They decide whether a job is repeated,
// whether its circuit breaker opens, and the HTTP status for a RuntimeError.
void break_model_errors(std::string& text, const ClientError& error) {
  break_phrases(text, {"payload too large", "request entity too large", "content too large", "contextwindowexceeded",
                       "context_length_exceeded", "context window exceeded", "maximum context length",
                       "exceed max message tokens", "max input tokens", "too many input tokens", "input length exceeds",
                       "exceeds the context length", "exceeds the max input length", "is too large to process",
                       "expected maxlength", ": 20015"});
  break_phrases(text, {"content policy", "content_filter", "content filter", "contentfilter", "moderation",
                       "sensitive content", "内容安全", "敏感"});
  break_phrases(text, {"quotaexceeded", "quota limit", "quota exceed", "usage quota", "accountoverdue"});
  break_phrases(text, {"requires 'api", "requires api", "key is required"});
  break_statuses_among(text, {"400", "413"});
  if (error.cause != ErrorCode::permission_denied || error.type == "RuntimeError") {
    break_phrases(text, {"forbidden", "unauthorized"});
    break_statuses_among(text, {"401", "403"});
  }
  if (is_lasting(error)) {
    break_phrases(text, {"timeout", "time out", "timed out", "connectionerror", "connection error",
                         "connection refused", "connection reset", "too many requests", "toomanyrequests", "rate limit",
                         "ratelimit", "requestbursttoofast"});
    break_statuses_among(text, {"429", "500", "502", "503", "504"});
  }
  if (error.type == "RuntimeError") {
    break_phrases(text,
                  {"invalid api key", "too many requests", "rate limit", "ratelimit", "quota", "resource exhausted"});
    break_statuses(text, [](std::string_view number) { return number[0] == '4' || number[0] == '5'; });
  }
}

}  // namespace

std::string unambiguous_text(const ClientError& error) {
  std::string text = error.message;
  if (!reports_absence(error)) break_phrases(text, {"not found", "not_found", "no such file", "does not exist"});
  break_phrases(text, {"invalid uri", "invalid viking"});
  if (error.type == "AGFSPluginError" || error.type == "RuntimeError") break_wrong_causes(text, error);
  break_model_errors(text, error);
  return text;
}

ClientError as_mkdir_error(ClientError error) {
  if (error.type != "AGFSAlreadyExistsError") break_phrases(error.message, {"exist", "already"});
  return error;
}

}  // namespace ragfs::openviking
