// Generates the workload of bench_trace: the file system calls that agents make on a tree of Markdown pages.
//
// Each request of a conversation trace becomes one agent turn. A turn lists each directory from the root down to a
// target, then reads the abstracts of its siblings, a few overviews, and one to three pages. Some turns append to their
// session and rewrite its abstract and overview. Occasionally a turn renames a directory, removes a session, or scans a
// project like grep. The request's block IDs select the directory and the pages, so turns of one conversation access
// the same files, and some directories are more popular than others.
// Thread-safety: the functions have no state.
#pragma once

#include <cstdint>
#include <string>
#include <vector>

namespace ragfs::bench {

struct PageFile {
  std::string path;  // absolute path in the file system
  uint32_t size = 0;
};

struct Directory {
  std::string path;
  std::vector<uint32_t> pages;  // indexes into Tree::files
  uint32_t abstract_file = 0;
  uint32_t overview_file = 0;
  uint32_t project = 0;
};

struct Tree {
  std::vector<PageFile> files;
  std::vector<Directory> directories;
  std::vector<std::vector<uint32_t>> projects;  // for each project, indexes into `directories`
  uint64_t bytes = 0;
};

// Builds a tree from the names and sizes of the files in `folder`, which has one subdirectory per project. Pages are
// grouped into directories by their first letter. If `folder` is empty, generates 7,425 pages of about 400 bytes.
Tree make_tree(const std::string& folder, uint64_t seed);

struct Request {
  std::vector<uint64_t> blocks;  // the prompt's block IDs, without the block that all requests share
};
// Reads up to `max_requests` requests from a trace (JSON lines with "hash_ids"). Generates them if `file` is empty.
std::vector<Request> load_requests(const std::string& file, size_t max_requests, uint64_t seed);

enum class CallKind : uint8_t { list, read, write, append, rename_directory, remove_all, scan_read };
struct Call {
  CallKind kind = CallKind::read;
  std::string path;
  std::string to;     // target of a rename
  uint32_t size = 0;  // bytes to write
};

std::vector<Call> generate_calls(const Tree& tree, const std::vector<Request>& requests, uint64_t seed);

}  // namespace ragfs::bench
