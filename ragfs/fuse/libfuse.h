// Includes libfuse's low-level API, in a version that libfuse 3.14 and later ones provide.
// Thread safety: declarations only.
#pragma once

#define FUSE_USE_VERSION 35
#include <fuse_lowlevel.h>
