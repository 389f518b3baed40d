// The S3 part of `bench/run backends`: latency and request counts of s3fs, with and without the cache.
//
// A real S3 server runs on the loopback interface, behind a proxy that counts requests and delays each by 20 ms. The
// delay dominates the results, so machine load has little effect.
// Thread-safety: call from one thread.
#pragma once

#include "bench/support.h"

namespace ragfs::bench {

void measure_s3(const Options& options, Report& report);

}  // namespace ragfs::bench
