protofs_module(daemon MODULES store LIBRARIES PkgConfig::MICROHTTPD)

# http/page.c includes each file of page/ as a list of bytes. The lists are made when the build is configured, so that the
# linters find them without a build.
file(GLOB assets CONFIGURE_DEPENDS http/page/*)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${assets})
foreach(asset IN LISTS assets)
	cmake_path(GET asset FILENAME name)
	file(READ ${asset} bytes HEX)
	string(REGEX REPLACE ".." "0x\\0,\n" bytes "${bytes}")
	file(CONFIGURE OUTPUT page/${name}.bytes CONTENT "${bytes}")
endforeach()
set_source_files_properties(http/page.c PROPERTIES INCLUDE_DIRECTORIES ${CMAKE_CURRENT_BINARY_DIR}/page)
