# Install rules (docs/getting-started/install.md). Plugins are installed by plugins/CMakeLists.txt.

# Builds the mandatory files of an installation. The plugins are dependencies of their host.
add_custom_target(ragfs_programs ALL)
add_dependencies(ragfs_programs ragfs ragfs-engine-host)

install(TARGETS ragfs)
install(TARGETS ragfs-engine-host DESTINATION ${RAGFS_PLUGIN_DIR})
install(FILES docs/reference/ragfs.1 DESTINATION ${CMAKE_INSTALL_MANDIR}/man1)

# deploy/README.md describes these files. systemd reads lib/ even on systems whose libraries are in another directory.
install(FILES deploy/alerts.yml deploy/dashboard.json DESTINATION ${CMAKE_INSTALL_DATADIR}/ragfs)
if(RAGFS_HAVE_SERVER)
  install(FILES deploy/ragfs.yaml DESTINATION ${CMAKE_INSTALL_DATADIR}/ragfs)
  install(FILES deploy/ragfs.service DESTINATION lib/systemd/system)
  install(FILES deploy/sysusers.conf DESTINATION lib/sysusers.d RENAME ragfs.conf)
endif()

# The library and its CMake package (docs/reference/cpp.md). ./run does not build the library either.
include(CMakePackageConfigHelpers)
set(package_dir ${CMAKE_INSTALL_LIBDIR}/cmake/ragfs)
set(version_file ${PROJECT_BINARY_DIR}/generated/ragfsConfigVersion.cmake)
write_basic_package_version_file(${version_file} COMPATIBILITY SameMinorVersion)
install(TARGETS ragfs_shared EXPORT ragfsTargets OPTIONAL)
install(DIRECTORY include/ragfs TYPE INCLUDE)
install(EXPORT ragfsTargets NAMESPACE ragfs:: DESTINATION ${package_dir})
install(FILES cmake/ragfsConfig.cmake ${version_file} DESTINATION ${package_dir})

# The program finds its plugins by a relative path, so an installation can be moved.
file(RELATIVE_PATH plugin_dir ${CMAKE_INSTALL_FULL_BINDIR} ${CMAKE_INSTALL_FULL_LIBDIR}/ragfs)
target_compile_definitions(ragfs_runtime PRIVATE RAGFS_PLUGIN_DIR_FROM_BINDIR="${plugin_dir}")

function(ragfs_install_completion shell folder name)
  set(script ${PROJECT_BINARY_DIR}/generated/completion.${shell})
  add_custom_command(OUTPUT ${script} COMMAND ragfs completion ${shell} > ${script} DEPENDS ragfs VERBATIM)
  target_sources(ragfs_programs PRIVATE ${script})
  install(FILES ${script} DESTINATION ${CMAKE_INSTALL_DATADIR}/${folder} RENAME ${name})
endfunction()

if(NOT CMAKE_CROSSCOMPILING OR CMAKE_CROSSCOMPILING_EMULATOR)
  ragfs_install_completion(bash bash-completion/completions ragfs)
  ragfs_install_completion(zsh zsh/site-functions _ragfs)
  ragfs_install_completion(fish fish/vendor_completions.d ragfs.fish)
endif()
