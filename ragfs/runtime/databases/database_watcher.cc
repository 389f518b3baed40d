#include "ragfs/runtime/databases/database_watcher.h"

#include <memory>
#include <optional>
#include <string>
#include <utility>

#include "ragfs/base/result_macros.h"
#include "ragfs/runtime/databases/database_backup.h"

namespace ragfs {
namespace {

// An operator can end a refusal by changing only the backup, so a refused database is compared again after this pause.
constexpr int64_t kRefusedDatabasePauseMs = 5'000;

class WatchedDatabase {
 public:
  explicit WatchedDatabase(DatabaseBackup backup) : backup_(std::move(backup)) {}

  Result<void> poll(const Context& ctx) {
    const std::string signature = backup_.file().signature();
    const bool is_settled = std::exchange(last_seen_, signature) == signature;
    if (signature == handled_ && !due_.expired()) return {};
    handled_.reset();
    RAGFS_ASSIGN_OR_RETURN(refusal_, backup_.update(ctx, Authority::copying));
    // A further write within the resolution of file times leaves the signature as it is. A signature is therefore
    // trusted only if the previous pass has seen it too.
    if (is_settled) handled_ = signature;
    due_ = refusal_.empty() ? Deadline::never() : Deadline::in_ms(kRefusedDatabasePauseMs);
    return {};
  }

  const std::string& refusal() const { return refusal_; }

 private:
  DatabaseBackup backup_;
  std::optional<std::string> last_seen_;  // the signature in the previous pass
  std::optional<std::string> handled_;    // a signature that needs no update before `due_`
  Deadline due_;
  std::string refusal_;
};

}  // namespace

void watch_databases(Mirror& mirror, const std::vector<OvDatabase>& databases, const SqlRunner& runner) {
  if (databases.empty() || !mirror.options().is_persistent) return;
  const auto watched = std::make_shared<std::vector<WatchedDatabase>>();
  for (const OvDatabase& database : databases) watched->emplace_back(DatabaseBackup(mirror, database, runner));
  mirror.start_database_passes([watched](const Context& ctx) {
    Mirror::DatabasePass pass;
    for (WatchedDatabase& database : *watched) {
      Result<void> polled = database.poll(ctx);
      if (pass.result) pass.result = std::move(polled);
      if (pass.refusal.empty()) pass.refusal = database.refusal();
    }
    return pass;
  });
}

}  // namespace ragfs
