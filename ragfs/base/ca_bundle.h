// fallback_ca_bundle(): finds the system's CA certificates for the wheel's libraries, which know only Debian's path.
// Thread safety: may run on any thread.
#pragma once

#include <string>

namespace ragfs {

// Returns the CA bundle of another distribution. Returns "" if there is none, or if $SSL_CERT_FILE or Debian's bundle
// takes precedence.
std::string fallback_ca_bundle();

}  // namespace ragfs
