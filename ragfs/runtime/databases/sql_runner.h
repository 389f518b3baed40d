// SqlRunner: runs SQL statements on an SQLite file that another program may have open.
//
// SQLite locks a database with POSIX record locks. These belong to the process, and closing any descriptor of the file
// releases all of them. One SQLite library avoids that among its own connections, but our library may be a second one
// in OpenViking's process: a wheel bundles its own. The Python module therefore never opens OpenViking's databases
// itself, and runs the statements in a child process.
// Thread safety: a runner may be called from any thread.
#pragma once

#include <functional>
#include <string>
#include <string_view>

#include "ragfs/context.h"
#include "ragfs/error.h"

namespace ragfs {

// Never creates `file`. Waits for up to 5 s for the locks of other connections.
// Errors: invalid_data if the database is damaged; timeout; io. The messages do not name the file.
using SqlRunner = std::function<Result<void>(const Context& ctx, const std::string& file, const std::string& script)>;

// For a process in which no other code opens the databases, such as the program `ragfs`.
SqlRunner sql_runner_in_process();
// Starts the Python interpreter `python` for each call, and uses its module sqlite3.
SqlRunner sql_runner_in_python(std::string python);

// Returns an SQL expression for `text`. It is pure ASCII, so that no locale of a child process can alter it.
std::string sql_text_literal(std::string_view text);

}  // namespace ragfs
