// Rewords errors so that OpenViking classifies them correctly.
//
// OpenViking searches the text of an exception for phrases, often regardless of its class. For example, every error
// that says "does not exist" counts as a missing file. Such a phrase can come from a server's message or from a file's
// name. These functions therefore break each phrase that is not true of the error: words get a hyphen ("not-found"),
// and a number that looks like an HTTP status gets an underscore ("404_").
// Thread safety: pure functions.
#pragma once

#include <string>

#include "openviking/client/client_error.h"

namespace ragfs::openviking {

// Returns the text of the exception for `error`.
std::string unambiguous_text(const ClientError& error);

// Also breaks the words from which OpenViking concludes that a failed mkdir() has found an existing directory.
ClientError as_mkdir_error(ClientError error);

}  // namespace ragfs::openviking
