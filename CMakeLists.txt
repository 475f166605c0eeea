cmake_minimum_required(VERSION 4.4)

project(protofs
	VERSION 0.8.0
	DESCRIPTION "FUSE filesystem over a log of immutable atoms"
	LANGUAGES C)

# What a packager may choose. Our own presets (CMakePresets.json) set the rest.
option(PROTOFS_WERROR "Treat warnings as errors" OFF)
option(PROTOFS_HARDEN "Build with the usual hardening flags" ON)
option(PROTOFS_FUZZ "Build the fuzz targets with libFuzzer (needs clang)" OFF)
option(PROTOFS_LINE_TABLES_ONLY "Limit debug information to what backtraces need" "$ENV{PROTOFS_LINE_TABLES_ONLY}")
option(BUILD_TESTING "Build the tests" ON)
set(PROTOFS_CSI AUTO CACHE STRING "Build the Kubernetes driver: ON, OFF, or AUTO if its libraries are installed")
set(PROTOFS_SANITIZE "" CACHE STRING "Sanitizers to build with, as -fsanitize takes them")
set(PROTOFS_SOVERSION 1)	# of libprotofs_engine.so; tests/build/abi.py guards it

list(APPEND CMAKE_MODULE_PATH "${CMAKE_SOURCE_DIR}/cmake")
include(GNUInstallDirs)
include(ProtofsOptions)
include(ProtofsModule)
include(ProtofsDependencies)

# The order is that of the layers: a module only knows those above it.
add_subdirectory(base)
add_subdirectory(engine)
add_subdirectory(net)
add_subdirectory(cloud)
add_subdirectory(cluster)
add_subdirectory(tree)
add_subdirectory(codec)
add_subdirectory(status)
add_subdirectory(process)
add_subdirectory(fs)
add_subdirectory(store)
add_subdirectory(daemon)
add_subdirectory(admin)
add_subdirectory(cmd)
if(protofs_builds_csi)
	add_subdirectory(csi)
endif()
add_subdirectory(bench)
include(ProtofsInstall)

# Only these files are recompiled when the version changes.
set_property(SOURCE net/http_curl.c cluster/services/members.c cmd/maintenance/probe.c cmd/maintenance/version.c daemon/serve.c
	fs/ctl/report.c fs/core/files/xattr.c process/views.c
	DIRECTORY net cluster cmd daemon fs process APPEND PROPERTY COMPILE_DEFINITIONS PROTOFS_VERSION="${PROJECT_VERSION}")

if(BUILD_TESTING)
	enable_testing()
	add_subdirectory(tests)
endif()
