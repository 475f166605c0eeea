# CPack runs this on the staged files. It adds what Debian's policy asks of every package: compressed man pages, a
# copyright file and a changelog. packaging/lintian/ has the exceptions, each with its reason.
if(NOT CPACK_GENERATOR STREQUAL "DEB")
	return()
endif()

string(TIMESTAMP date "%a, %d %b %Y %H:%M:%S +0000" UTC)
foreach(component IN LISTS CPACK_COMPONENTS_ALL)
	string(TOUPPER ${component} key)
	set(package ${CPACK_DEBIAN_${key}_PACKAGE_NAME})
	set(top "${CPACK_TEMPORARY_DIRECTORY}/${component}")
	set(doc "${top}/usr/share/doc/${package}")

	file(COPY "${CMAKE_CURRENT_LIST_DIR}/../packaging/copyright" DESTINATION "${doc}")
	file(WRITE "${doc}/changelog"
		"${package} (${CPACK_PACKAGE_VERSION}) unstable; urgency=medium\n\n"
		"  * See CHANGELOG.md in the package protofs.\n\n"
		" -- ${CPACK_PACKAGE_CONTACT}  ${date}\n")
	file(GLOB_RECURSE pages "${top}/usr/share/man/*")
	execute_process(COMMAND gzip -9n "${doc}/changelog" ${pages} COMMAND_ERROR_IS_FATAL ANY)
	set(overrides "${CMAKE_CURRENT_LIST_DIR}/../packaging/lintian/${package}")
	if(EXISTS "${overrides}")
		file(COPY "${overrides}" DESTINATION "${top}/usr/share/lintian/overrides")
	endif()
	if(EXISTS "${top}/usr/share/man/man8/mount.protofs.8.gz")
		foreach(helper mount.fuse.protofs umount.fuse.protofs umount.fuse)
			file(CREATE_LINK mount.protofs.8.gz "${top}/usr/share/man/man8/${helper}.8.gz" SYMBOLIC)
		endforeach()
	endif()
	# The builder's umask must not reach the package.
	execute_process(COMMAND chmod -R u+w,go=rX "${top}" COMMAND_ERROR_IS_FATAL ANY)
endforeach()
