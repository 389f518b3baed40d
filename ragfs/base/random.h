// Unpredictable random numbers for identifiers, seeds and epochs.
//
// Each number costs a getrandom(2) call, which is too slow for the path of a cache hit. Do not use
// these for encryption keys: in a simulation (scheduler.h) they derive from the scheduler's seed.
// Thread safety: may be called from any thread.
#pragma once

#include <cstdint>
#include <string>

namespace ragfs {

uint64_t random_u64();
// Returns a version 4 UUID (RFC 9562) in lower case.
std::string random_uuid();

}  // namespace ragfs
