# The toolchain file of ./dev package. It builds for PROTOFS_MACHINE (x86_64 or aarch64) against the Debian packages that
# are unpacked in CMAKE_SYSROOT.
set(CMAKE_TRY_COMPILE_PLATFORM_VARIABLES PROTOFS_MACHINE)
set(triplet ${PROTOFS_MACHINE}-linux-gnu)

set(CMAKE_SYSTEM_NAME Linux)
set(CMAKE_SYSTEM_PROCESSOR ${PROTOFS_MACHINE})
if(NOT PROTOFS_MACHINE STREQUAL CMAKE_HOST_SYSTEM_PROCESSOR)	# Debian has no cross compiler of GCC 16
	set(CMAKE_C_COMPILER clang-22)
	set(CMAKE_C_COMPILER_TARGET ${triplet})
endif()
set(CMAKE_LIBRARY_ARCHITECTURE ${triplet})
set(CMAKE_EXE_LINKER_FLAGS_INIT "-Wl,-rpath-link,${CMAKE_SYSROOT}/usr/lib/${triplet}")
set(CMAKE_FIND_ROOT_PATH_MODE_PROGRAM NEVER)
foreach(kind LIBRARY INCLUDE PACKAGE)
	set(CMAKE_FIND_ROOT_PATH_MODE_${kind} ONLY)
endforeach()

set(ENV{PKG_CONFIG_SYSROOT_DIR} "${CMAKE_SYSROOT}")
set(ENV{PKG_CONFIG_LIBDIR} "${CMAKE_SYSROOT}/usr/lib/${triplet}/pkgconfig:${CMAKE_SYSROOT}/usr/share/pkgconfig")
unset(ENV{PKG_CONFIG_PATH})
