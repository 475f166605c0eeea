# The subcommands. Everything but main() is a library, so that tests can link it.
protofs_module(cmd MODULES admin daemon)

# liburing has no function that tells.
set_source_files_properties(maintenance/version.c PROPERTIES
	COMPILE_DEFINITIONS PROTOFS_URING_VERSION="${URING_VERSION}")

protofs_sources(main others)
if(main)
	protofs_program(protofs ${main})
	target_link_libraries(protofs PRIVATE protofs_cmd)
endif()
