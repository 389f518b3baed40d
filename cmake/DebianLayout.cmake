# Run by CPack after it has staged the installation. Applies the Debian policy to the staged files.

set(stage ${CPACK_TEMPORARY_DIRECTORY})
set(share ${stage}/usr/share)
set(doc ${share}/doc/ragfs)
set(plugins ${stage}/usr/${CPACK_RAGFS_PLUGIN_DIR})
set(source ${CPACK_RAGFS_SOURCE_DIR})

# These plugins need SDKs that Debian does not package.
file(REMOVE_RECURSE ${plugins}/yuanrong ${plugins}/libragfs_engine_yuanrong.so ${plugins}/libragfs_engine_mooncake.so)

# The package's service uses the token that postinst generates.
file(READ ${share}/ragfs/ragfs.yaml config)
string(REPLACE "# tokens_file:" "tokens_file:" config "${config}")
file(WRITE ${stage}/etc/ragfs/ragfs.yaml "${config}")
file(RENAME ${share}/zsh/site-functions ${share}/zsh/vendor-completions)
configure_file(${source}/deploy/debian/lintian-overrides ${share}/lintian/overrides/ragfs COPYONLY)

configure_file(${source}/deploy/debian/copyright ${doc}/copyright COPYONLY)
# Code of these packages is compiled into the program.
foreach(package libcli11-dev libjs-chart.js libjs-marked nlohmann-json3-dev)
  if(EXISTS /usr/share/doc/${package}/copyright)
    configure_file(/usr/share/doc/${package}/copyright ${doc}/copyright.${package} COPYONLY)
  endif()
endforeach()

configure_file(${source}/CHANGELOG.md ${doc}/NEWS COPYONLY)
string(TIMESTAMP date "%a, %d %b %Y %H:%M:%S +0000" UTC)
file(WRITE ${doc}/changelog "ragfs (${CPACK_PACKAGE_VERSION}) unstable; urgency=medium\n\n"
                            "  * NEWS.gz lists the changes.\n\n"
                            " -- ${CPACK_DEBIAN_PACKAGE_MAINTAINER}  ${date}\n")
execute_process(COMMAND gzip -9n ${doc}/NEWS ${doc}/changelog ${share}/man/man1/ragfs.1 COMMAND_ERROR_IS_FATAL ANY)

# The modes must not depend on the umask of the build or of the checkout.
execute_process(COMMAND chmod -R u=rwX,go=rX ${stage} COMMAND_ERROR_IS_FATAL ANY)
