# Installation and packaging. Five components, each a package:
#   protofs      the program and what belongs to it
#   engine       libprotofs_engine.so, for programs that embed the engine
#   engine-dev   its headers, static library and pkg-config file
#   python       the package protofs for Debian's Python, by request only: elsewhere pip installs it
#   csi          the Kubernetes driver, by request only: docker/Dockerfile installs it

# The two libraries contain base and engine. Only what is marked PROTOFS_API is visible outside; in
# the static one the other names become local, lest they collide with a program's own.
if(TARGET protofs_base_objects AND TARGET protofs_engine_objects)
	set(objects $<TARGET_OBJECTS:protofs_base_objects>
		$<TARGET_OBJECTS:protofs_engine_objects>)
	set(libraries PkgConfig::XXHASH PkgConfig::URING Threads::Threads)

	add_library(protofs_engine_shared SHARED ${objects})
	target_link_libraries(protofs_engine_shared PRIVATE protofs_options ${libraries})
	if(NOT PROTOFS_SANITIZE)
		target_link_options(protofs_engine_shared PRIVATE -Wl,--no-undefined)
	endif()

	set(whole "${CMAKE_BINARY_DIR}/lib/protofs_engine_whole.o")
	add_custom_command(OUTPUT "${whole}"
		COMMAND ${CMAKE_C_COMPILER} -r -nostdlib -o "${whole}" ${objects}
		COMMAND ${CMAKE_OBJCOPY} --localize-hidden "${whole}"
		DEPENDS ${objects}
		COMMAND_EXPAND_LISTS VERBATIM)
	add_library(protofs_engine_static STATIC "${whole}")
	set_source_files_properties("${whole}" PROPERTIES EXTERNAL_OBJECT ON GENERATED ON)

	set_target_properties(protofs_engine_shared protofs_engine_static PROPERTIES
		OUTPUT_NAME protofs_engine
		LINKER_LANGUAGE C
		VERSION ${PROTOFS_SOVERSION}.${PROJECT_VERSION}
		SOVERSION ${PROTOFS_SOVERSION})

	install(TARGETS protofs_engine_shared protofs_engine_static
		LIBRARY COMPONENT engine NAMELINK_COMPONENT engine-dev
		ARCHIVE COMPONENT engine-dev)

	# "engine/engine.h" includes "base/..." and <protofs/...>: the same folders as in the source
	set(headers "${CMAKE_INSTALL_INCLUDEDIR}/protofs-engine")
	install(FILES engine/engine.h engine/disk.h
		DESTINATION ${headers}/engine COMPONENT engine-dev)
	install(FILES base/attr.h base/hash.h base/reterr.h base/uuid.h
		DESTINATION ${headers}/base COMPONENT engine-dev)
	install(FILES include/protofs/clock.h include/protofs/remote.h
		DESTINATION ${headers}/protofs COMPONENT engine-dev)

	# The file finds its prefix from its own path, so the installation is relocatable.
	set(pkgconfig_dir "${CMAKE_INSTALL_LIBDIR}/pkgconfig")
	file(RELATIVE_PATH prefix_from_pkgconfig "/${pkgconfig_dir}" "/")
	configure_file(packaging/protofs-engine.pc.in protofs-engine.pc @ONLY)
	install(FILES "${CMAKE_BINARY_DIR}/protofs-engine.pc"
		DESTINATION ${pkgconfig_dir} COMPONENT engine-dev)

	# Outside the dynamic linker's search path, programs need an rpath.
	install(CODE "
		if(NOT CMAKE_INSTALL_PREFIX MATCHES \"^/usr(/local)?/?$\")
			set(pc \"\$ENV{DESTDIR}\${CMAKE_INSTALL_PREFIX}/${pkgconfig_dir}/protofs-engine.pc\")
			file(READ \"\${pc}\" text)
			string(REPLACE \"Libs: \" \"Libs: -Wl,-rpath,\\\${libdir} \" text \"\${text}\")
			file(WRITE \"\${pc}\" \"\${text}\")
		endif()" COMPONENT engine-dev)
endif()

if(TARGET protofs)
	install(TARGETS protofs RUNTIME COMPONENT protofs)
	# mount(8) looks for the helper of the type fuse.protofs under the second name.
	install(PROGRAMS packaging/mount.protofs
		DESTINATION ${CMAKE_INSTALL_SBINDIR} COMPONENT protofs)
	install(PROGRAMS packaging/mount.protofs RENAME mount.fuse.protofs
		DESTINATION ${CMAKE_INSTALL_SBINDIR} COMPONENT protofs)
	install(PROGRAMS packaging/umount.fuse DESTINATION ${CMAKE_INSTALL_SBINDIR} COMPONENT protofs)
	install(PROGRAMS packaging/umount.protofs RENAME umount.fuse.protofs
		DESTINATION ${CMAKE_INSTALL_SBINDIR} COMPONENT protofs)
	install(FILES packaging/protofs@.service packaging/protofs-run@.service packaging/protofs-nfs@.service
		DESTINATION lib/systemd/system COMPONENT protofs)
	install(FILES packaging/user/protofs@.service DESTINATION lib/systemd/user COMPONENT protofs)
	install(PROGRAMS packaging/protofs-generator
		DESTINATION lib/systemd/system-generators COMPONENT protofs)
	install(FILES LICENSE CHANGELOG.md README.md DESTINATION ${CMAKE_INSTALL_DOCDIR} COMPONENT protofs)
	install(DIRECTORY docs DESTINATION ${CMAKE_INSTALL_DOCDIR} COMPONENT protofs)
	# The units' stores and settings. An installation below a private prefix must not touch /var or /etc.
	install(CODE [[
		if(CMAKE_INSTALL_PREFIX MATCHES "^(.*/_CPack_Packages/.*)?/usr(/local)?/?$")
			file(INSTALL DESTINATION "${CMAKE_MATCH_1}/var/lib/protofs" TYPE DIRECTORY FILES "")
			file(INSTALL DESTINATION "${CMAKE_MATCH_1}/etc/protofs/run" TYPE DIRECTORY FILES "")
			file(INSTALL DESTINATION "${CMAKE_MATCH_1}/etc/protofs/nfs" TYPE DIRECTORY FILES "")
		endif()]] COMPONENT protofs)
	install(FILES packaging/prometheus/protofs.rules.yml docker/grafana.json
		DESTINATION ${CMAKE_INSTALL_DATADIR}/protofs COMPONENT protofs)
	install(FILES packaging/completions/protofs.bash RENAME protofs
		DESTINATION ${CMAKE_INSTALL_DATADIR}/bash-completion/completions COMPONENT protofs)
	install(FILES packaging/completions/protofs.fish
		DESTINATION ${CMAKE_INSTALL_DATADIR}/fish/vendor_completions.d COMPONENT protofs)
	# Debian's zsh searches only the first below /usr. Every other searches the second.
	foreach(directory vendor-completions site-functions)
		install(FILES packaging/completions/_protofs
			DESTINATION ${CMAKE_INSTALL_DATADIR}/zsh/${directory} COMPONENT protofs)
	endforeach()
endif()

if(TARGET protofs-csi)
	install(TARGETS protofs-csi RUNTIME COMPONENT csi EXCLUDE_FROM_ALL)
endif()

install(DIRECTORY clients/python/protofs DESTINATION lib/python3/dist-packages
	COMPONENT python EXCLUDE_FROM_ALL
	FILES_MATCHING PATTERN *.py PATTERN py.typed PATTERN __pycache__ EXCLUDE)
install(FILES LICENSE docs/guide/protobase.md docs/reference/protobase-0.1.md DESTINATION ${CMAKE_INSTALL_DATADIR}/doc/python3-protofs
	COMPONENT python EXCLUDE_FROM_ALL)

# docs/NAME.SECTION.scd
find_program(SCDOC scdoc)
mark_as_advanced(SCDOC)
file(GLOB pages CONFIGURE_DEPENDS docs/reference/*.scd)
if(pages AND SCDOC)
	foreach(page IN LISTS pages)
		cmake_path(GET page STEM LAST_ONLY name)
		string(REGEX REPLACE "^.*\\." "" section ${name})
		set(output "${CMAKE_BINARY_DIR}/man/${name}")
		file(MAKE_DIRECTORY "${CMAKE_BINARY_DIR}/man")
		add_custom_command(OUTPUT "${output}"
			COMMAND sh -c "\"$1\" <\"$2\" >\"$3\"" sh "${SCDOC}" "${page}" "${output}"
			DEPENDS "${page}"
			VERBATIM)
		list(APPEND outputs "${output}")
		set(component protofs)
		if(section EQUAL 3)
			set(component engine-dev)
		elseif(name STREQUAL "protofs-csi.8")
			set(component csi EXCLUDE_FROM_ALL)
		endif()
		install(FILES "${output}" COMPONENT ${component}
			DESTINATION ${CMAKE_INSTALL_MANDIR}/man${section})
	endforeach()
	add_custom_target(man ALL DEPENDS ${outputs})
elseif(pages)
	message(STATUS "No scdoc: the man pages are left out")
endif()

# --- packages: cpack ---

# The maintainer is the person who builds the package, looked up as Debian's tools do.
function(protofs_maintainer ret)
	set(name "$ENV{DEBFULLNAME}")
	set(email "$ENV{DEBEMAIL}")
	find_program(GIT git)
	mark_as_advanced(GIT)
	foreach(key name email)
		if(NOT ${key} AND GIT)
			execute_process(COMMAND "${GIT}" config "user.${key}" OUTPUT_VARIABLE ${key}
				WORKING_DIRECTORY "${CMAKE_SOURCE_DIR}" OUTPUT_STRIP_TRAILING_WHITESPACE)
		endif()
	endforeach()
	if(NOT name OR name STREQUAL "root")
		set(name "Local build")
	endif()
	# Debian accepts neither root nor a bare host name. Mail to .invalid goes nowhere.
	if(NOT email MATCHES "@.+\\." OR email MATCHES "^root@")
		set(email "nobody@unknown.invalid")
	endif()
	set(${ret} "${name} <${email}>" PARENT_SCOPE)
endfunction()
protofs_maintainer(maintainer)
set(PROTOFS_MAINTAINER "${maintainer}" CACHE STRING "Name and address of who builds the packages")

set(CPACK_PACKAGE_NAME protofs)
set(CPACK_PACKAGE_VENDOR "The protofs authors")
set(CPACK_PACKAGE_CONTACT "${PROTOFS_MAINTAINER}")
set(CPACK_PACKAGE_DIRECTORY "${CMAKE_BINARY_DIR}/packages")
set(CPACK_PACKAGING_INSTALL_PREFIX /usr)
set(CPACK_GENERATOR DEB)
set(CPACK_PRE_BUILD_SCRIPTS "${CMAKE_SOURCE_DIR}/cmake/ProtofsDebian.cmake")
set(CPACK_DEB_COMPONENT_INSTALL ON)
set(CPACK_COMPONENTS_ALL protofs engine engine-dev python)

set(CPACK_DEBIAN_FILE_NAME DEB-DEFAULT)
set(CPACK_DEBIAN_PACKAGE_SHLIBDEPS ON)
set(CPACK_DEBIAN_PACKAGE_GENERATE_SHLIBS ON)
set(CPACK_DEBIAN_PACKAGE_GENERATE_SHLIBS_POLICY ">=")
set(CPACK_DEBIAN_PACKAGE_PRIORITY optional)
foreach(component PROTOFS PYTHON)	# not ENGINE, whose triggers would become executable
	set(CPACK_DEBIAN_${component}_PACKAGE_CONTROL_STRICT_PERMISSION ON)
endforeach()

set(CPACK_DEBIAN_PROTOFS_PACKAGE_NAME protofs)
set(CPACK_DEBIAN_PROTOFS_PACKAGE_SECTION admin)
set(CPACK_DEBIAN_PROTOFS_PACKAGE_DEPENDS "fuse3, libarchive13t64 | libarchive13")
set(CPACK_DEBIAN_PROTOFS_PACKAGE_RECOMMENDS ca-certificates)
set(CPACK_DEBIAN_PROTOFS_PACKAGE_SUGGESTS "nfs-ganesha, nfs-ganesha-vfs")
set(scripts "${CMAKE_SOURCE_DIR}/packaging/scripts")
set(CPACK_DEBIAN_PROTOFS_PACKAGE_CONTROL_EXTRA "${scripts}/postinst;${scripts}/prerm;${scripts}/postrm")
set(CPACK_DEBIAN_PROTOFS_DEBUGINFO_PACKAGE ON)
set(CPACK_COMPONENT_PROTOFS_DESCRIPTION
	"protofs commits to a write-ahead log on the local disk, and replicates it
to peers and to S3. It stores files, snapshots and records.")

# The package and all its files are named after the SONAME, so that two can be installed together.
set(CPACK_DEBIAN_ENGINE_PACKAGE_NAME libprotofs-engine${PROTOFS_SOVERSION})
set(CPACK_DEBIAN_ENGINE_PACKAGE_SECTION libs)
configure_file(packaging/engine/triggers triggers COPYONLY NO_SOURCE_PERMISSIONS)
set(CPACK_DEBIAN_ENGINE_PACKAGE_CONTROL_EXTRA "${CMAKE_BINARY_DIR}/triggers")
set(CPACK_DEBIAN_ENGINE_DEBUGINFO_PACKAGE ON)
set(CPACK_COMPONENT_ENGINE_DESCRIPTION "Log of immutable atoms with one root pointer: library")

set(CPACK_DEBIAN_ENGINE-DEV_PACKAGE_NAME libprotofs-engine-dev)
set(CPACK_DEBIAN_ENGINE-DEV_PACKAGE_SECTION libdevel)
set(CPACK_DEBIAN_ENGINE-DEV_PACKAGE_DEPENDS
	"libprotofs-engine${PROTOFS_SOVERSION} (= ${PROJECT_VERSION}), libxxhash-dev, liburing-dev")
set(CPACK_COMPONENT_ENGINE-DEV_DESCRIPTION
	"Log of immutable atoms with one root pointer: files for development")

set(CPACK_DEBIAN_PYTHON_PACKAGE_NAME python3-protofs)
set(CPACK_DEBIAN_PYTHON_PACKAGE_SECTION python)
set(CPACK_DEBIAN_PYTHON_PACKAGE_ARCHITECTURE all)
set(CPACK_DEBIAN_PYTHON_PACKAGE_DEPENDS "python3 (>= 3.11)")
set(CPACK_DEBIAN_PYTHON_PACKAGE_RECOMMENDS "protofs, python3-msgpack")
set(CPACK_DEBIAN_PYTHON_PACKAGE_CONTROL_EXTRA
	"${CMAKE_SOURCE_DIR}/packaging/python3/postinst;${CMAKE_SOURCE_DIR}/packaging/python3/prerm")
set(CPACK_COMPONENT_PYTHON_DESCRIPTION
	"Durable storage on protofs for ProtoBase (the Python package proto_db)")

set(CPACK_DEBIAN_CSI_PACKAGE_NAME protofs-csi)
set(CPACK_DEBIAN_CSI_PACKAGE_SECTION admin)
set(CPACK_DEBIAN_CSI_PACKAGE_DEPENDS "protofs (= ${PROJECT_VERSION})")
set(CPACK_DEBIAN_CSI_DEBUGINFO_PACKAGE ON)
set(CPACK_COMPONENT_CSI_DESCRIPTION "CSI driver that provides protofs filesystems as Kubernetes volumes")

# CPack needs file(1) to find shared library dependencies, and fails obscurely without it.
find_program(FILE_PROGRAM file)
mark_as_advanced(FILE_PROGRAM)
if(NOT FILE_PROGRAM)
	message(STATUS "No program \"file\": cpack cannot make .deb packages (the Debian package is called file, too)")
endif()

if(PROTOFS_BUNDLE)
	include(ProtofsPortable)
endif()
include(CPack)
