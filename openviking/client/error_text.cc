// The phrases are those of OpenViking 0.5.2. tests/upstream/error_texts_worker.py checks them against its source.
#include "openviking/client/error_text.h"

#include <algorithm>
#include <cctype>
#include <initializer_list>
#include <string_view>
#include <utility>

#include "ragfs/fs/letter_case.h"

namespace ragfs::openviking {
namespace {

using Phrases = std::initializer_list<std::string_view>;

constexpr size_t kStatusDigits = 3;

// A message that is searched without regard to case. Each error is searched for about 50 phrases, so the message is
// converted to lower case only once.
class Message {
 public:
  explicit Message(std::string text) : text_(std::move(text)), lower_case_(text_) {
    for (char& c : lower_case_) c = static_cast<char>(ascii_lower(static_cast<unsigned char>(c)));
  }
  std::string_view lower_case() const { return lower_case_; }
  void replace(size_t at, char punctuation) { text_[at] = lower_case_[at] = punctuation; }
  void insert(size_t at, char punctuation) {
    text_.insert(at, 1, punctuation);
    lower_case_.insert(at, 1, punctuation);
  }
  std::string take() && { return std::move(text_); }

 private:
  std::string text_;
  std::string lower_case_;
};

// Replaces the spaces and underscores of `phrase` by hyphens wherever `text` has it. A single word gets a hyphen in its
// middle.
void break_phrase(Message& text, std::string_view phrase) {
  constexpr std::string_view kSeparators = " _";
  for (size_t at = 0; (at = text.lower_case().find(phrase, at)) != std::string_view::npos;) {
    size_t separator = phrase.find_first_of(kSeparators);
    if (separator == std::string_view::npos) text.insert(at + phrase.size() / 2, '-');
    for (; separator != std::string_view::npos; separator = phrase.find_first_of(kSeparators, separator + 1)) {
      text.replace(at + separator, '-');
    }
  }
}

void break_phrases(Message& text, Phrases phrases) {
  for (const std::string_view phrase : phrases) break_phrase(text, phrase);
}

// Appends an underscore to each number of three digits that ends a word and that `is_misleading` accepts.
void break_statuses(Message& text, const auto& is_misleading) {
  const auto is_digit = [](char c) { return c >= '0' && c <= '9'; };
  const auto is_in_word = [&](size_t at) {
    const std::string_view all = text.lower_case();
    return at < all.size() && (std::isalnum(static_cast<unsigned char>(all[at])) != 0 || all[at] == '_');
  };
  for (size_t at = 0; at + kStatusDigits <= text.lower_case().size(); ++at) {
    const std::string_view number = text.lower_case().substr(at, kStatusDigits);
    if (!std::ranges::all_of(number, is_digit) || is_in_word(at + kStatusDigits)) continue;
    // OpenViking also recognizes a number that directly follows one of these words.
    const auto follows = [&](std::string_view word) { return text.lower_case().substr(0, at).ends_with(word); };
    const bool is_separate = at == 0 || !is_in_word(at - 1) || follows("status") || follows("code") || follows("http");
    if (is_separate && is_misleading(number)) text.insert(at + kStatusDigits, '_');
  }
}

void break_statuses_among(Message& text, Phrases statuses) {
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
void break_wrong_causes(Message& text, const ClientError& error) {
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
void break_model_errors(Message& text, const ClientError& error) {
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
  Message text(error.message);
  if (!reports_absence(error)) break_phrases(text, {"not found", "not_found", "no such file", "does not exist"});
  break_phrases(text, {"invalid uri", "invalid viking"});
  if (error.type == "AGFSPluginError" || error.type == "RuntimeError") break_wrong_causes(text, error);
  break_model_errors(text, error);
  return std::move(text).take();
}

ClientError as_mkdir_error(ClientError error) {
  if (error.type == "AGFSAlreadyExistsError") return error;
  Message text(std::move(error.message));
  break_phrases(text, {"exist", "already"});
  error.message = std::move(text).take();
  return error;
}

}  // namespace ragfs::openviking
