# The Debian package (docs/getting-started/install.md). `cpack` makes it from any complete build that has the server.

# The maintainer is the person who builds the package. The field is mandatory, and the domain .invalid never exists.
if(NOT CPACK_DEBIAN_PACKAGE_MAINTAINER)
  set(maintainer_name "Unofficial build")
  set(maintainer_address no-address@ragfs.invalid)
  if("$ENV{DEBEMAIL}" MATCHES "^(.+) <(.+)>$")
    set(maintainer_name "${CMAKE_MATCH_1}")
    set(maintainer_address "${CMAKE_MATCH_2}")
  elseif(NOT "$ENV{DEBEMAIL}" STREQUAL "")
    set(maintainer_address "$ENV{DEBEMAIL}")
  endif()
  if(NOT "$ENV{DEBFULLNAME}" STREQUAL "")
    set(maintainer_name "$ENV{DEBFULLNAME}")
  endif()
  set(CPACK_DEBIAN_PACKAGE_MAINTAINER "${maintainer_name} <${maintainer_address}>")
endif()

set(CPACK_GENERATOR DEB)
set(CPACK_PACKAGE_DESCRIPTION_SUMMARY "file system and cache for agent context databases")
set(CPACK_DEBIAN_PACKAGE_DESCRIPTION "\
RAGFS mounts local directories, S3 buckets and SQL databases into one tree,
and keeps a coherent cache in front of them.

This package has the command-line program, the HTTP server with a systemd
service, and the C++ library.")
set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SECTION net)
set(CPACK_DEBIAN_COMPRESSION_TYPE xz)
set(CPACK_STRIP_FILES ON)

set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_GENERATE_SHLIBS ON)
# The standalone program comes first, so that a container does not get all of systemd.
set(CPACK_DEBIAN_PACKAGE_DEPENDS "systemd-standalone-sysusers | systemd-sysusers")
set(CPACK_DEBIAN_PACKAGE_RECOMMENDS "ca-certificates, fuse3")
set(CPACK_DEBIAN_PACKAGE_SUGGESTS python3)  # for the Mooncake host

set(CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA conffiles postinst postrm prerm triggers)
list(TRANSFORM CPACK_DEBIAN_PACKAGE_CONTROL_EXTRA PREPEND ${PROJECT_SOURCE_DIR}/deploy/debian/)
set(CPACK_DEBIAN_PACKAGE_CONTROL_STRICT_PERMISSION ON)

set(CPACK_PRE_BUILD_SCRIPTS ${CMAKE_CURRENT_LIST_DIR}/DebianLayout.cmake)
set(CPACK_RAGFS_SOURCE_DIR ${PROJECT_SOURCE_DIR})
set(CPACK_RAGFS_PLUGIN_DIR ${RAGFS_PLUGIN_DIR})
set(CPACK_VERBATIM_VARIABLES ON)
set(CPACK_MONOLITHIC_INSTALL ON)
include(CPack)
