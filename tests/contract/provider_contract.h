// The contract tests of ragfs::CacheProvider (see include/ragfs/provider.h): the fixtures that run on every provider.
//
// To add a provider, create NAME_contract_test.cc in this folder, write a function that returns a ProviderCase, and add
// RAGFS_PROVIDER_CONTRACT(Name, the_case()). ProviderCase::make() starts the provider on an empty store, or sets
// skip_reason. Permitted differences between providers are capabilities or fields of ProviderCase; tests must not
// branch on a provider's name. Tests that apply to only one provider are next to its source.
// Thread-safety: each test has its own harness. Its provider may be called from any thread.
#pragma once

#include <gtest/gtest.h>

#include <functional>
#include <memory>
#include <ostream>
#include <string>
#include <string_view>
#include <utility>
#include <vector>

#include "ragfs/provider.h"

namespace ragfs::contract {

// Failures that a test can inject into the engine, that is, the store behind a provider.
enum class EngineFault : uint8_t {
  none,    // healthy
  gone,    // unreachable
  hangs,   // accepts calls but never responds
  breaks,  // responds to every call with an error
};
inline std::string_view fault_name(EngineFault fault) {
  switch (fault) {
    case EngineFault::none: return "none";
    case EngineFault::gone: return "gone";
    case EngineFault::hangs: return "hangs";
    case EngineFault::breaks: break;
  }
  return "breaks";
}

struct ProviderHarness {
  std::string skip_reason;                  // if not empty, the test is skipped with this message
  std::shared_ptr<void> engine;             // a server, clock or directory that must outlive the provider
  std::shared_ptr<CacheProvider> provider;  // on an empty store
  // Advances the store's time, with a manual clock or by sleeping.
  std::function<void(int64_t ms)> advance_time;
  // Injects one of ProviderCase::faults, or restores the engine with EngineFault::none.
  std::function<void(EngineFault)> set_fault;
};

struct ProviderCase {
  std::string name;
  std::function<ProviderHarness()> make;
  std::vector<EngineFault> faults;  // the faults that set_fault supports
  int64_t ttl_ms = 1'000;           // the shortest TTL that the store applies reliably
  // Size limits above this value are not tested.
  size_t max_tested_value_bytes = size_t{64} << 20;
  // Tolerated share of misses for stored keys. An object that moves between tiers may briefly be in neither.
  int max_miss_percent = 0;
  // Reads may miss while an atomic put replaces the objects.
  bool misses_during_atomic_put = false;
  friend void PrintTo(const ProviderCase& provider, std::ostream* out) { *out << provider.name; }
};

struct FaultCase {
  ProviderCase provider;
  EngineFault fault;
  friend void PrintTo(const FaultCase& fault_case, std::ostream* out) {
    *out << fault_case.provider.name << fault_name(fault_case.fault);
  }
};

inline std::vector<FaultCase> fault_cases(const ProviderCase& provider) {
  std::vector<FaultCase> cases;
  cases.reserve(provider.faults.size());
  for (const EngineFault fault : provider.faults) cases.push_back({provider, fault});
  return cases;
}

// Shared helpers. Deadlines are long, so that a slow machine does not cause failures.
class ProviderTestBase : public ::testing::Test {
 protected:
  static Deadline test_deadline() { return Deadline::in_ms(20'000); }

  void start(const ProviderCase& provider_case) {
    harness_ = provider_case.make();
    if (!harness_.skip_reason.empty()) GTEST_SKIP() << harness_.skip_reason;
    ASSERT_NE(harness_.provider, nullptr);
  }
  void TearDown() override {
    if (harness_.provider == nullptr) return;
    if (harness_.set_fault) harness_.set_fault(EngineFault::none);
    const Result<void> closed = harness_.provider->close(test_deadline());
    EXPECT_TRUE(closed) << closed.error().text();
  }
  CacheProvider& provider() { return *harness_.provider; }
  const ProviderCapabilities& capabilities() { return provider().capabilities(); }

  Result<void> put(std::string_view key, std::string_view value, const PutOptions& options = {}) {
    return provider().put(CacheKey(key), {"", value}, options, test_deadline());
  }
  // Returns the value, "<miss>", or the error kind in angle brackets.
  static std::string text(const GetResult& fetched) {
    if (!fetched) return "<" + std::string(kind_name(fetched.error().code)) + ">";
    return fetched->has_value() ? (*fetched)->str() : "<miss>";
  }
  std::string get(std::string_view key) { return text(provider().get(CacheKey(key), test_deadline())); }
  static std::string kind(const auto& result) {
    return result.has_value() ? "ok" : std::string(kind_name(result.error().code));
  }
  static std::vector<CacheKey> make_keys(size_t count, std::string_view stem = "file:contract:acc:") {
    std::vector<CacheKey> keys;
    keys.reserve(count);
    for (size_t i = 0; i < count; ++i) keys.emplace_back(std::string(stem) + std::to_string(i));
    return keys;
  }

  ProviderHarness harness_;
};

class ProviderContract : public ProviderTestBase, public ::testing::WithParamInterface<ProviderCase> {
 protected:
  void SetUp() override { start(GetParam()); }
};

class ProviderValues : public ProviderContract {};
class ProviderBatches : public ProviderContract {};
class ProviderCapabilitiesContract : public ProviderContract {};
class ProviderLoad : public ProviderContract {};
class CaseB04 : public ProviderContract {};
// Runs CachedFileSystem over the provider. Also applies to providers that store nothing.
class ProviderUnderTheCache : public ProviderContract {};
// Runs once per fault: behaviour during an engine failure, and recovery from it.
class ProviderFaults : public ProviderTestBase, public ::testing::WithParamInterface<FaultCase> {
 protected:
  void SetUp() override { start(GetParam().provider); }
};

inline std::string case_name(const ::testing::TestParamInfo<ProviderCase>& info) { return info.param.name; }
inline std::string fault_case_name(const ::testing::TestParamInfo<FaultCase>& info) {
  return info.param.provider.name + "_" + std::string(fault_name(info.param.fault));
}

}  // namespace ragfs::contract

// Instantiates every suite for one provider. Use it in one source file, inside namespace ragfs::contract.
#define RAGFS_PROVIDER_CONTRACT(Name, the_case)                       \
  RAGFS_PROVIDER_BASICS(Name, the_case);                              \
  RAGFS_PROVIDER_SUITE(Name, ProviderBatches, the_case);              \
  RAGFS_PROVIDER_SUITE(Name, ProviderValues, the_case);               \
  RAGFS_PROVIDER_SUITE(Name, ProviderCapabilitiesContract, the_case); \
  RAGFS_PROVIDER_SUITE(Name, ProviderLoad, the_case)

// The parts of the contract, for a provider whose longer suites have a higher test level.
#define RAGFS_PROVIDER_SUITE(Name, Suite, the_case) \
  INSTANTIATE_TEST_SUITE_P(Name, Suite, ::testing::Values(the_case), case_name)
#define RAGFS_PROVIDER_BASICS(Name, the_case)                  \
  RAGFS_PROVIDER_SUITE(Name, CaseB04, the_case);               \
  RAGFS_PROVIDER_SUITE(Name, ProviderUnderTheCache, the_case); \
  INSTANTIATE_TEST_SUITE_P(Name, ProviderFaults, ::testing::ValuesIn(fault_cases(the_case)), fault_case_name)
