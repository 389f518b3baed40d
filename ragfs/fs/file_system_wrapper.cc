#include "ragfs/fs/file_system_wrapper.h"

namespace ragfs {

template class ForwardingFileSystem<FileSystemWrapper>;

}  // namespace ragfs
