# The program: the only place that wires modules together. All but its main() is a module like the
# others, so that it can be tested like them.
protofs_module(cmd
	MODULES fs cloud cluster engine base
	LIBRARIES PkgConfig::FUSE3 PkgConfig::INIH PkgConfig::YAJL PkgConfig::MICROHTTPD)

# liburing has no function that tells.
set_source_files_properties(version.c PROPERTIES
	COMPILE_DEFINITIONS PROTOFS_URING_VERSION="${URING_VERSION}")

protofs_sources(main others)
if(main)
	protofs_program(protofs ${main})
	target_link_libraries(protofs PRIVATE protofs_cmd)
endif()
