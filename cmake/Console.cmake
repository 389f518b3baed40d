# Embeds the web console in ragfs_server: the files in ragfs/server/console and two packaged JavaScript libraries.
# Without the libraries no file is embedded, and the server explains to a browser what is missing.

find_file(RAGFS_CHART_JS chart.min.js PATH_SUFFIXES share/javascript/chart.js DOC "Chart.js 3, as a UMD bundle")
find_file(RAGFS_MARKED_JS marked.umd.min.js PATH_SUFFIXES share/javascript/marked DOC "marked 4+, as a UMD bundle")
set(console_found FALSE)
if(EXISTS "${RAGFS_CHART_JS}" AND EXISTS "${RAGFS_MARKED_JS}")
  set(console_found TRUE)
endif()
ragfs_optional_feature(CONSOLE ${console_found} "web console (needs libjs-chart.js and libjs-marked)")

# Appends the initializer of one ConsoleFile to `console_entries`.
function(ragfs_add_console_file name file)
  set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${file})
  file(READ ${file} text)
  set(console_entries "${console_entries}{\"${name}\", R\"embedded(${text})embedded\"sv},\n" PARENT_SCOPE)
endfunction()

set(console_entries "")
if(RAGFS_HAVE_CONSOLE)
  set(console_dir ${PROJECT_SOURCE_DIR}/ragfs/server/console)
  file(GLOB console_names CONFIGURE_DEPENDS RELATIVE ${console_dir}
       ${console_dir}/*.css ${console_dir}/*.html ${console_dir}/*.js ${console_dir}/*.svg)
  foreach(name ${console_names})
    ragfs_add_console_file(${name} ${console_dir}/${name})
  endforeach()
  ragfs_add_console_file(chart.js ${RAGFS_CHART_JS})
  ragfs_add_console_file(marked.js ${RAGFS_MARKED_JS})
endif()

set(console_source ${PROJECT_BINARY_DIR}/generated/console_files.cc)
configure_file(${CMAKE_CURRENT_LIST_DIR}/console_files.cc.in ${console_source} @ONLY)
target_sources(ragfs_server PRIVATE ${console_source})
# Editing the console then recompiles only this file.
set_property(SOURCE ${console_source} PROPERTY SKIP_UNITY_BUILD_INCLUSION ON)
