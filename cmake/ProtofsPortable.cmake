# The relocatable installation, and its rpm. PROTOFS_BUNDLE is the directory in which ./dev package has collected the
# bundled libraries and their licences.

set_target_properties(protofs PROPERTIES INSTALL_RPATH "$ORIGIN/../lib/protofs" BUILD_WITH_INSTALL_RPATH ON)
set(licenses ${CMAKE_INSTALL_DATADIR}/licenses/protofs)
# rpmbuild finds the dependencies only of executable files.
install(DIRECTORY "${PROTOFS_BUNDLE}/lib/" DESTINATION lib/protofs COMPONENT protofs
	FILE_PERMISSIONS OWNER_READ OWNER_WRITE OWNER_EXECUTE GROUP_READ GROUP_EXECUTE WORLD_READ WORLD_EXECUTE)
install(DIRECTORY "${PROTOFS_BUNDLE}/licenses/" DESTINATION ${licenses} COMPONENT protofs)
install(FILES LICENSE DESTINATION ${licenses} COMPONENT protofs)

set(CPACK_GENERATOR RPM)
set(CPACK_COMPONENTS_ALL protofs)
set(CPACK_RPM_COMPONENT_INSTALL ON)
set(CPACK_RPM_MAIN_COMPONENT protofs)
set(CPACK_RPM_FILE_NAME RPM-DEFAULT)
set(CPACK_PACKAGE_RELOCATABLE OFF)
set(CPACK_RPM_PACKAGE_ARCHITECTURE ${CMAKE_SYSTEM_PROCESSOR})
set(CPACK_RPM_PACKAGE_GROUP Unspecified)
set(CPACK_RPM_PACKAGE_LICENSE "Apache-2.0 AND LGPL-2.1-only AND LGPL-2.1-or-later AND BSD-2-Clause AND BSD-3-Clause AND ISC AND MIT")
set(CPACK_RPM_PACKAGE_REQUIRES "fuse3, libarchive, ca-certificates, /usr/bin/findmnt")
set(CPACK_RPM_PACKAGE_AUTOPROV no)
set(CPACK_RPM_POST_INSTALL_SCRIPT_FILE "${scripts}/postinst")
set(CPACK_RPM_PRE_UNINSTALL_SCRIPT_FILE "${scripts}/prerm")
set(CPACK_RPM_POST_UNINSTALL_SCRIPT_FILE "${scripts}/postrm")

file(GLOB texts RELATIVE "${PROTOFS_BUNDLE}/licenses" "${PROTOFS_BUNDLE}/licenses/*")
set(CPACK_RPM_PROTOFS_USER_FILELIST LICENSE ${texts})
list(TRANSFORM CPACK_RPM_PROTOFS_USER_FILELIST PREPEND "%license /usr/${licenses}/")

# The package owns only the directories that are named after it.
set(shared bash-completion bash-completion/completions fish fish/vendor_completions.d licenses man man/man1 man/man5
	man/man7 man/man8 zsh zsh/site-functions zsh/vendor-completions)
list(TRANSFORM shared PREPEND /usr/share/)
set(CPACK_RPM_EXCLUDE_FROM_AUTO_FILELIST_ADDITION ${shared}
	/var /var/lib /usr/sbin /usr/lib/systemd /usr/lib/systemd/user /usr/lib/systemd/system /usr/lib/systemd/system-generators)

# The bundled libraries are private, and their build ids could collide with another package's.
file(GLOB bundled RELATIVE "${PROTOFS_BUNDLE}/lib" "${PROTOFS_BUNDLE}/lib/*")
list(JOIN bundled "|" bundled)
set(CPACK_RPM_SPEC_MORE_DEFINE "%global __requires_exclude ^(${bundled})
%global _build_id_links none
%global __strip /bin/true")
