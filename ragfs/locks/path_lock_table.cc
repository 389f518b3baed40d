// Algorithm
//
// Each acquire() draws a ticket (an increasing number). It waits as long as an earlier conflicting ticket, granted or
// waiting, is in the table. This rule alone gives FIFO order among conflicting requests.
//
// Requests are linked into a trie of path components. A node exists only while a request is at or below it. Each
// request is in:
// - the list for its kind (`exact`, `shared` or `subtree`) at its own node;
// - the list `below` at its own node and at every ancestor.
// Tickets are drawn under the table's mutex, so every list is sorted by ticket. A conflict check therefore needs only
// the front of a list or the predecessor of an element. A request is blocked by an earlier:
// - exact(p): exact or shared lock at p, or subtree lock at p or an ancestor;
// - shared(p): exact lock at p, or subtree lock at p or an ancestor;
// - subtree(p): request in `below` of p, or subtree lock at an ancestor.
//
// A waiter watches only one of its blockers. When that blocker is released or times out, the waiter is checked again
// and is either granted or assigned another blocker. N waiters on one path form a chain, so a release wakes one thread.
//
// acquire() and release() cost O(depth). Nodes and batches are recycled, so the steady state does not allocate.
#include "ragfs/locks/path_lock_table.h"

#include <string>
#include <utility>

#include "ragfs/base/check.h"
#include "ragfs/base/hash.h"
#include "ragfs/base/interrupt.h"
#include "ragfs/base/sync.h"

namespace ragfs {

namespace {

constexpr size_t kMaxFreeBatches = 256;
constexpr size_t kMaxRecycledEntries = 16;

struct Group;
struct Node;

// An element of one of the request lists of `node`, a path component. It represents one lock request of `group`.
struct Link {
  Link* prev = nullptr;
  Link* next = nullptr;
  Group* group = nullptr;
  Node* node = nullptr;
};

struct LinkList {
  Link* head = nullptr;
  Link* tail = nullptr;

  bool empty() const { return head == nullptr; }
  void append(Link& link) {
    link.prev = tail;
    link.next = nullptr;
    (tail == nullptr ? head : tail->next) = &link;
    tail = &link;
  }
  void remove(Link& link) {
    (link.prev == nullptr ? head : link.prev->next) = link.next;
    (link.next == nullptr ? tail : link.next->prev) = link.prev;
  }
};

// One path component. Exists while a request is at or below it.
struct Node {
  Node* parent = nullptr;
  Node* next_in_bucket = nullptr;
  uint64_t hash = 0;
  std::string name;
  LinkList exact;
  LinkList shared;
  LinkList subtree;
  LinkList below;

  LinkList& of(PathLockKind kind) {
    if (kind == PathLockKind::exact) return exact;
    return kind == PathLockKind::shared ? shared : subtree;
  }
};

// One lock request of an acquire() call, with its links into the lists of the path's components (nodes).
struct Entry {
  PathLockKind kind = PathLockKind::exact;
  Link at;                  // in the list for `kind` at the request's own node
  std::vector<Link> chain;  // in the `below` list of each node from the root to the request's own node
};

// A batch: the requests of one acquire(), which are granted together. PathLockTable::Batch is the same structure.
struct Group {
  uint64_t ticket = 0;
  bool granted = false;
  size_t used = 0;             // entries in use; the vector keeps its memory when recycled
  std::vector<Entry> entries;  // never resized while the lists of the nodes point into it
  CondVar wakeup;

  // `watchers` is the first of the groups that wait for this group. `watching` is the group for which this group waits.
  // The remaining fields link this group into the list of watchers of `watching`.
  Group* watchers = nullptr;
  Group* watching = nullptr;
  Group* prev_watcher = nullptr;
  Group* next_watcher = nullptr;
};

Group* earlier_front(const LinkList& list, uint64_t ticket) {
  return !list.empty() && list.head->group->ticket < ticket ? list.head->group : nullptr;
}

// Returns the group of the nearest element before `link` that an earlier acquire() has added, or nullptr.
Group* predecessor(const Link& link) {
  const Link* before = link.prev;
  while (before != nullptr && before->group->ticket == link.group->ticket) before = before->prev;
  return before == nullptr ? nullptr : before->group;
}

Group* blocker_of(const Entry& entry, uint64_t ticket) {
  const Node* own = entry.at.node;
  Group* blocker = nullptr;
  if (entry.kind == PathLockKind::subtree) {
    blocker = predecessor(entry.chain.back());
  } else {
    // If several earlier exact requests for this path are queued, an exact request waits for the last of them. That one
    // is granted after the others, so the waiter need not be checked again at each of their releases.
    blocker = entry.kind == PathLockKind::exact ? predecessor(entry.at) : earlier_front(own->exact, ticket);
    if (blocker == nullptr && entry.kind == PathLockKind::exact) blocker = earlier_front(own->shared, ticket);
    if (blocker == nullptr) blocker = earlier_front(own->subtree, ticket);
  }
  for (const Node* node = own->parent; blocker == nullptr && node != nullptr; node = node->parent) {
    blocker = earlier_front(node->subtree, ticket);
  }
  return blocker;
}

Group* blocker_of(const Group& group) {
  for (size_t i = 0; i < group.used; ++i) {
    if (Group* blocker = blocker_of(group.entries[i], group.ticket)) return blocker;
  }
  return nullptr;
}

void watch(Group& waiter, Group& blocker) {
  waiter.watching = &blocker;
  waiter.prev_watcher = nullptr;
  waiter.next_watcher = blocker.watchers;
  if (blocker.watchers != nullptr) blocker.watchers->prev_watcher = &waiter;
  blocker.watchers = &waiter;
}

void unwatch(Group& waiter) {
  if (waiter.watching == nullptr) return;
  (waiter.prev_watcher == nullptr ? waiter.watching->watchers : waiter.prev_watcher->next_watcher) =
      waiter.next_watcher;
  if (waiter.next_watcher != nullptr) waiter.next_watcher->prev_watcher = waiter.prev_watcher;
  waiter.watching = nullptr;
}

// Hash table of the trie's nodes, keyed by parent and name. Recycles nodes. Not thread-safe.
class NodeTable {
 public:
  NodeTable() : buckets_(kInitialBuckets) {}
  ~NodeTable() {
    for (Node* node : buckets_) free_chain(node);
    free_chain(free_);
  }
  NodeTable(const NodeTable&) = delete;
  NodeTable& operator=(const NodeTable&) = delete;

  Node& root() { return root_; }

  Node& child(Node& parent, std::string_view name) {
    const uint64_t hash = hash64(name, parent.hash + 1);
    for (Node* node = bucket(hash); node != nullptr; node = node->next_in_bucket) {
      if (node->hash == hash && node->parent == &parent && node->name == name) return *node;
    }
    if (count_ >= buckets_.size()) grow();
    Node* node = take_free();
    node->parent = &parent;
    node->hash = hash;
    node->name.assign(name);
    node->next_in_bucket = bucket(hash);
    bucket(hash) = node;
    ++count_;
    return *node;
  }

  void drop(Node& node) {
    Node** at = &bucket(node.hash);
    while (*at != &node) at = &(*at)->next_in_bucket;
    *at = node.next_in_bucket;
    --count_;
    if (free_count_ >= kMaxFree) {
      free_node(&node);
      return;
    }
    node.next_in_bucket = free_;
    free_ = &node;
    ++free_count_;
  }

 private:
  static constexpr size_t kInitialBuckets = 256;
  static constexpr size_t kMaxFree = 1024;

  Node*& bucket(uint64_t hash) { return buckets_[hash & (buckets_.size() - 1)]; }

  Node* take_free() {
    if (free_ == nullptr) return std::make_unique<Node>().release();
    --free_count_;
    return std::exchange(free_, free_->next_in_bucket);
  }

  void grow() {
    std::vector<Node*> old(buckets_.size() * 2);
    old.swap(buckets_);
    for (Node* node : old) {
      while (node != nullptr) {
        Node* next = node->next_in_bucket;
        node->next_in_bucket = std::exchange(bucket(node->hash), node);
        node = next;
      }
    }
  }

  static void free_node(Node* node) { std::unique_ptr<Node> owned(node); }
  static void free_chain(Node* node) {
    while (node != nullptr) free_node(std::exchange(node, node->next_in_bucket));
  }

  Node root_;
  std::vector<Node*> buckets_;
  size_t count_ = 0;
  Node* free_ = nullptr;
  size_t free_count_ = 0;
};

}  // namespace

// Batch only gives Group a name that the header can declare.
struct PathLockTable::Batch : Group {};

struct PathLockTable::State {
  explicit State(PathLockLimits table_limits) : limits(table_limits) {}

  const PathLockLimits limits;
  mutable Mutex mutex;
  NodeTable nodes RAGFS_GUARDED_BY(mutex);
  uint64_t last_ticket RAGFS_GUARDED_BY(mutex) = 0;
  PathLockCounts counts RAGFS_GUARDED_BY(mutex);
  std::vector<std::unique_ptr<Batch>> free_batches RAGFS_GUARDED_BY(mutex);

  std::unique_ptr<Batch> take_batch() RAGFS_REQUIRES(mutex);
  void link(Batch& batch, std::span<const PathLockRequest> requests) RAGFS_REQUIRES(mutex);
  void link_entry(Entry& entry, Group& group, const PathLockRequest& request) RAGFS_REQUIRES(mutex);
  // Removes the batch from the table and grants the waiters that are no longer blocked.
  void remove_batch(std::unique_ptr<Batch> batch) RAGFS_REQUIRES(mutex);
  void unlink(Batch& batch) RAGFS_REQUIRES(mutex);
  Result<void> wait(Batch& batch, Deadline deadline) RAGFS_REQUIRES(mutex);
};

std::unique_ptr<PathLockTable::Batch> PathLockTable::State::take_batch() {
  if (free_batches.empty()) return std::make_unique<Batch>();
  std::unique_ptr<Batch> batch = std::move(free_batches.back());
  free_batches.pop_back();
  return batch;
}

void PathLockTable::State::link(Batch& batch, std::span<const PathLockRequest> requests) {
  batch.ticket = ++last_ticket;
  batch.granted = false;
  batch.used = requests.size();
  if (batch.entries.size() < requests.size()) batch.entries.resize(requests.size());
  for (size_t i = 0; i < requests.size(); ++i) link_entry(batch.entries[i], batch, requests[i]);
}

void PathLockTable::State::link_entry(Entry& entry, Group& group, const PathLockRequest& request) {
  entry.kind = request.kind;
  entry.chain.resize(request.path.depth() + 1);
  Node* node = &nodes.root();
  std::string_view rest = request.path.is_root() ? std::string_view{} : request.path.text().substr(1);
  for (Link& link : entry.chain) {
    link.group = &group;
    link.node = node;
    node->below.append(link);
    if (&link == &entry.chain.back()) break;
    const size_t slash = rest.find('/');
    node = &nodes.child(*node, rest.substr(0, slash));
    rest = slash == std::string_view::npos ? std::string_view{} : rest.substr(slash + 1);
  }
  entry.at.group = &group;
  entry.at.node = node;
  node->of(entry.kind).append(entry.at);
}

void PathLockTable::State::unlink(Batch& batch) {
  for (size_t i = 0; i < batch.used; ++i) {
    Entry& entry = batch.entries[i];
    entry.at.node->of(entry.kind).remove(entry.at);
    for (size_t depth = entry.chain.size(); depth-- > 0;) {
      Link& link = entry.chain[depth];
      link.node->below.remove(link);
      if (depth > 0 && link.node->below.empty()) nodes.drop(*link.node);
    }
  }
}

void PathLockTable::State::remove_batch(std::unique_ptr<Batch> batch) {
  unwatch(*batch);
  unlink(*batch);
  while (batch->watchers != nullptr) {
    Group& waiter = *batch->watchers;
    unwatch(waiter);
    if (Group* blocker = blocker_of(waiter)) {
      watch(waiter, *blocker);
      continue;
    }
    waiter.granted = true;
    counts.waiting -= waiter.used;
    counts.held += waiter.used;
    waiter.wakeup.notify_one();
  }
  if (batch->entries.size() <= kMaxRecycledEntries && free_batches.size() < kMaxFreeBatches) {
    free_batches.push_back(std::move(batch));
  }
}

Result<void> PathLockTable::State::wait(Batch& batch, Deadline deadline) {
  while (!batch.granted) {
    if (wait_interruptibly(batch.wakeup, mutex, deadline) || batch.granted) continue;
    counts.waiting -= batch.used;
    ++counts.timeouts_total;
    return fail(ErrorCode::timeout, "path lock");
  }
  return {};
}

PathLockTable::PathLockTable(PathLockLimits limits) : state_(std::make_unique<State>(limits)) {}

PathLockTable::~PathLockTable() {
  const MutexLock lock(state_->mutex);
  RAGFS_DCHECK(state_->counts.held == 0 && state_->counts.waiting == 0 && "a path lock outlives its table");
}

Result<PathLockTable::Held> PathLockTable::acquire(std::span<const PathLockRequest> requests, Deadline deadline) {
  State& state = *state_;
  const MutexLock lock(state.mutex);
  std::unique_ptr<Batch> batch = state.take_batch();
  state.link(*batch, requests);
  Group* const blocker = blocker_of(*batch);
  const uint64_t in_use = blocker == nullptr ? state.counts.held : state.counts.waiting;
  const uint64_t limit = blocker == nullptr ? state.limits.max_held : state.limits.max_waiting;
  if (in_use + requests.size() > limit) {
    state.remove_batch(std::move(batch));
    ++state.counts.rejected_total;
    return fail(ErrorCode::would_block,
                blocker == nullptr ? "too many path locks are held" : "too many requests are waiting for path locks");
  }
  if (blocker == nullptr) {
    state.counts.held += requests.size();
    batch->granted = true;
    return Held(&state, std::move(batch));
  }
  if (deadline.expired()) {
    state.remove_batch(std::move(batch));
    ++state.counts.timeouts_total;
    return fail(ErrorCode::would_block, "path lock");
  }
  state.counts.waiting += requests.size();
  watch(*batch, *blocker);
  if (Result<void> granted = state.wait(*batch, deadline); !granted) {
    state.remove_batch(std::move(batch));
    return std::unexpected(std::move(granted.error()));
  }
  return Held(&state, std::move(batch));
}

PathLockCounts PathLockTable::counts() const {
  const MutexLock lock(state_->mutex);
  return state_->counts;
}

PathLockTable::Held::Held() noexcept : state_(nullptr) {}
PathLockTable::Held::Held(State* state, std::unique_ptr<Batch> batch) noexcept
    : state_(state), batch_(std::move(batch)) {}
PathLockTable::Held::Held(Held&& other) noexcept = default;

PathLockTable::Held& PathLockTable::Held::operator=(Held&& other) noexcept {
  if (this != &other) {
    release();
    state_ = other.state_;
    batch_ = std::move(other.batch_);
  }
  return *this;
}

PathLockTable::Held::~Held() { release(); }

void PathLockTable::Held::release() noexcept {
  if (batch_ == nullptr) return;
  const MutexLock lock(state_->mutex);
  state_->counts.held -= batch_->used;
  state_->remove_batch(std::move(batch_));
}

}  // namespace ragfs
