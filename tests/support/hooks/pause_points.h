// PausePoints: stops threads at the pause points of the product, to reproduce a race deterministically.
//
// A test arms a name with arm() and waits for a thread to arrive, or installs a handler. Crash tests use handlers that
// kill the process.
// Thread safety: all functions may be called from any thread.
#pragma once

#include <functional>
#include <memory>
#include <string>
#include <string_view>

#include "ragfs/base/pause_point.h"
#include "ragfs/context.h"

namespace ragfs {

class PausePoints {
 public:
  // Controls the threads that are paused at one point. The destructor releases them.
  class Armed {
   public:
    ~Armed();
    Armed(const Armed&) = delete;
    Armed& operator=(const Armed&) = delete;
    // Waits until a thread has paused at the point. Returns false on timeout.
    bool wait_for_arrival(Deadline deadline = Deadline::in_ms(20'000));
    // Resumes the paused threads. Threads that arrive later do not pause.
    void release();

   private:
    friend class PausePoints;
    struct State;
    explicit Armed(std::shared_ptr<State> state);
    std::shared_ptr<State> state_;
  };

  // The first `max_threads` threads that reach `name` pause there until they are released, or for at most 60 s.
  static std::unique_ptr<Armed> arm(std::string_view name, int max_threads = 1);
  // Runs `handler` on each thread that reaches `name`, until clear().
  static void set_handler(std::string_view name, std::function<void()> handler);
  // Calls `observer` with the name of every point that any thread reaches, before the point's handler, until clear().
  static void set_observer(std::function<void(std::string_view)> observer);
  // Disarms all points and removes the handlers and the observer. Threads that are already paused stay paused.
  static void clear();
  // Called by RAGFS_PAUSE_POINT.
  static void reach(std::string_view name);
};

}  // namespace ragfs
