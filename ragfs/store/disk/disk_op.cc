#include "ragfs/store/disk/disk_op.h"

#include <cerrno>
#include <cstring>

#include "ragfs/store/disk/fence_rules.h"  // fence_rule() is true unless a test disables the rule

namespace ragfs {

std::string_view disk_op_name(DiskOp op) {
  switch (op) {
    case DiskOp::open: return "open";
    case DiskOp::read: return "pread";
    case DiskOp::write: return "pwrite";
    case DiskOp::fdatasync: return "fdatasync";
    case DiskOp::fsync: return "fsync";
    case DiskOp::rename: return "rename";
    case DiskOp::unlink: return "unlink";
    case DiskOp::close: return "close";
    case DiskOp::list: return "getdents";
    case DiskOp::stat: return "stat";
  }
  return "unknown";
}

bool is_write_kind(DiskOp op) { return op != DiskOp::read && op != DiskOp::list && op != DiskOp::stat; }

ErrnoClass errno_class(int sys_errno) {
  switch (sys_errno) {
    case ENODEV:
    case ENXIO:
    case EROFS:
    case ESHUTDOWN: return fence_rule(FenceRule::kFenceNowClass) ? ErrnoClass::fence_now : ErrnoClass::ignore;
    case EIO:
    case EUCLEAN:
    case EBADMSG:
    case ENODATA:
    case EREMOTEIO:
    case EILSEQ:
    case ETIMEDOUT:
    case ENOLINK: return fence_rule(FenceRule::kCheckClass) ? ErrnoClass::check : ErrnoClass::ignore;
    default: return ErrnoClass::ignore;
  }
}

std::string_view errno_name(int sys_errno) {
  const char* name = ::strerrorname_np(sys_errno);
  return name == nullptr ? std::string_view("0") : std::string_view(name);
}

}  // namespace ragfs
