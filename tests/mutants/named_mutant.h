// NamedMutant: activates the wrong code of one patch, for a rule that has no enumerator in the product (see README.md).
//
// Thread-safety: create and destroy it while no other thread runs. is_mutated() may then be called from any thread.
#pragma once

#include <string_view>

namespace ragfs {

class NamedMutant {
 public:
  // `name` is that of the patch, without ".patch". It must outlive this object.
  explicit NamedMutant(std::string_view name) { active_ = name; }
  ~NamedMutant() { active_ = {}; }
  NamedMutant(const NamedMutant&) = delete;
  NamedMutant& operator=(const NamedMutant&) = delete;

  static std::string_view active() { return active_; }

 private:
  static inline std::string_view active_;
};

inline bool is_mutated(std::string_view name) { return NamedMutant::active() == name; }

}  // namespace ragfs
