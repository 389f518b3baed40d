#include "ragfs/base/ca_bundle.h"

#include <unistd.h>

#include <cstdlib>

namespace ragfs {

std::string fallback_ca_bundle() {
  const char* const chosen = std::getenv("SSL_CERT_FILE");
  if (chosen != nullptr && *chosen != '\0') return "";
  // OpenSSL's default. Other distributions may have libcurl's, /etc/ssl/certs/ca-certificates.crt, without it.
  if (::access("/usr/lib/ssl/certs/ca-certificates.crt", F_OK) == 0) return "";
  for (const char* file : {
           "/etc/ssl/certs/ca-certificates.crt",                 // Arch, Gentoo
           "/etc/pki/tls/certs/ca-bundle.crt",                   // RHEL, Amazon Linux, openEuler
           "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem",  // Fedora
           "/etc/ssl/ca-bundle.pem",                             // SUSE
       }) {
    if (::access(file, R_OK) == 0) return file;
  }
  return "";
}

}  // namespace ragfs
