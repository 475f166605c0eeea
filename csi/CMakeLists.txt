# The generated code is a library of its own, out of reach of our warnings and linters.
set(generated "${CMAKE_CURRENT_BINARY_DIR}/generated")
file(MAKE_DIRECTORY "${generated}")
add_custom_command(OUTPUT "${generated}/csi.pb-c.c" "${generated}/csi.pb-c.h"
	COMMAND "${PROTOC_C}" "--c_out=${generated}" csi.proto
	WORKING_DIRECTORY "${CMAKE_CURRENT_SOURCE_DIR}"
	DEPENDS csi.proto
	VERBATIM)
add_library(csi_messages STATIC "${generated}/csi.pb-c.c")
target_include_directories(csi_messages SYSTEM PUBLIC "${generated}")
target_link_libraries(csi_messages PUBLIC PkgConfig::PROTOBUF_C)
set_target_properties(csi_messages PROPERTIES EXPORT_COMPILE_COMMANDS OFF)

protofs_module(csi MODULES process base
	LIBRARIES csi_messages PkgConfig::NGHTTP2 PkgConfig::YAJL CURL::libcurl)

protofs_program(protofs-csi main.c)
target_link_libraries(protofs-csi PRIVATE protofs_csi)
set_source_files_properties(identity.c main.c PROPERTIES
	COMPILE_DEFINITIONS PROTOFS_VERSION="${PROJECT_VERSION}")
