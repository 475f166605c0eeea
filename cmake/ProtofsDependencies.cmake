# Finds the libraries, and checks the minimum versions that docs/internals/dependencies.md states.
# One run reports everything that is missing or too old.

# FOUND is the installed version, or empty. DEB and RPM name the package that has the headers.
function(protofs_require name minimum found deb rpm)
	if(found STREQUAL "")
		message(SEND_ERROR "protofs needs ${name} ${minimum} or later, which was not found. "
			"Install ${deb} (Debian, Ubuntu) or ${rpm} (Fedora, RHEL).")
	elseif(found VERSION_LESS minimum)
		message(SEND_ERROR "protofs needs ${name} ${minimum} or later, but found ${found}. "
			"Upgrade ${deb} (Debian, Ubuntu) or ${rpm} (Fedora, RHEL).")
	else()
		return()
	endif()
	set(protofs_unmet TRUE PARENT_SCOPE)
endfunction()

# Defines PkgConfig::PREFIX for a MODULE of pkg-config.
macro(protofs_require_module name minimum prefix module deb rpm)
	pkg_check_modules(${prefix} IMPORTED_TARGET ${module})
	protofs_require(${name} ${minimum} "${${prefix}_VERSION}" ${deb} ${rpm})
	if(protofs_unmet)
		unset(${prefix}_FOUND CACHE)	# look again after an upgrade
	endif()
endmacro()

# Reads a version from the macros of HEADER. Nothing is run, so it also works for a cross build.
function(protofs_header_version ret header major minor)
	set(probe "${CMAKE_BINARY_DIR}/CMakeFiles/${ret}")
	set(CMAKE_TRY_COMPILE_TARGET_TYPE STATIC_LIBRARY)
	string(CONCAT source "#include <${header}>\n"
		"#define DIGITS(n) '0' + (n) / 10, '0' + (n) % 10\n"
		"const char version[] = {'v', '=', DIGITS(${major}), '.', DIGITS(${minor}), 0};\n")
	try_compile(compiled SOURCE_FROM_VAR version.c source
		COMPILE_DEFINITIONS -fno-lto COPY_FILE "${probe}.a")
	set(${ret} "" PARENT_SCOPE)
	if(compiled)
		file(STRINGS "${probe}.a" text REGEX "v=[0-9]+\\.[0-9]+")
		string(REGEX MATCH "v=0?([0-9]+)\\.0?([0-9]+)" text "${text}")
		set(${ret} ${CMAKE_MATCH_1}.${CMAKE_MATCH_2} PARENT_SCOPE)
	endif()
endfunction()

if(CMAKE_C_COMPILER_ID STREQUAL "GNU")
	protofs_require(gcc 16 "${CMAKE_C_COMPILER_VERSION}" gcc gcc)
	if(protofs_unmet)
		message(NOTICE "If your distribution lacks that compiler, install micromamba and run ./dev build, which fetches it.")
	endif()
elseif(CMAKE_C_COMPILER_ID STREQUAL "Clang")
	protofs_require(clang 22 "${CMAKE_C_COMPILER_VERSION}" clang-22 clang)
endif()

protofs_header_version(glibc_version features.h __GLIBC__ __GLIBC_MINOR__)
protofs_header_version(linux_version linux/version.h
	"LINUX_VERSION_CODE >> 16" "(LINUX_VERSION_CODE >> 8) & 255")
protofs_require(glibc 2.36 "${glibc_version}" libc6-dev glibc-devel)
protofs_require("Linux headers" 6.1 "${linux_version}" linux-libc-dev kernel-headers)

set(THREADS_PREFER_PTHREAD_FLAG ON)
find_package(Threads REQUIRED)
find_package(PkgConfig REQUIRED)
find_package(CURL)
find_package(OpenSSL)
find_package(EXPAT)
protofs_require(libcurl 7.88 "${CURL_VERSION}" libcurl4-openssl-dev libcurl-devel)
protofs_require(OpenSSL 3.0 "${OpenSSL_VERSION}" libssl-dev openssl-devel)
protofs_require(Expat 2.5 "${EXPAT_VERSION}" libexpat1-dev expat-devel)
protofs_require_module(xxHash 0.8.1 XXHASH libxxhash libxxhash-dev xxhash-devel)
protofs_require_module(zstd 1.5.4 ZSTD libzstd libzstd-dev libzstd-devel)
protofs_require_module(liburing 2.3 URING liburing liburing-dev liburing-devel)
protofs_require_module(libfuse 3.14 FUSE3 fuse3 libfuse3-dev fuse3-devel)
protofs_require_module(libmount 2.38 MOUNT mount libmount-dev libmount-devel)
protofs_require_module(inih 55 INIH inih libinih-dev inih-devel)
protofs_require_module(yajl 2.1 YAJL yajl libyajl-dev yajl-devel)
protofs_require_module(libmicrohttpd 0.9.75 MICROHTTPD libmicrohttpd libmicrohttpd-dev libmicrohttpd-devel)
protofs_require_module(libarchive 3.6 ARCHIVE libarchive libarchive-dev libarchive-devel)

# Only the Kubernetes driver needs these.
set(protofs_builds_csi ${PROTOFS_CSI})
find_program(PROTOC_C protoc-c)
mark_as_advanced(PROTOC_C)
if(PROTOFS_CSI STREQUAL "AUTO")
	pkg_check_modules(CSI QUIET libnghttp2>=1.52 libprotobuf-c>=1.4.1)
	if(NOT CSI_FOUND OR NOT PROTOC_C)
		message(STATUS "No nghttp2 or protobuf-c: protofs-csi is left out")
		set(protofs_builds_csi OFF)
	endif()
endif()
if(protofs_builds_csi)
	protofs_require_module(nghttp2 1.52 NGHTTP2 libnghttp2 libnghttp2-dev libnghttp2-devel)
	protofs_require_module(protobuf-c 1.4.1 PROTOBUF_C libprotobuf-c libprotobuf-c-dev protobuf-c-devel)
	if(NOT PROTOC_C)
		message(SEND_ERROR "protofs-csi needs protoc-c. Install protobuf-c-compiler, or set PROTOFS_CSI=OFF.")
	endif()
endif()

if(protofs_unmet)
	message(FATAL_ERROR "docs/internals/dependencies.md lists the minimum versions.")
endif()
