file(GLOB sources CONFIGURE_DEPENDS *.c)
protofs_program(simulate ${sources})
set_target_properties(simulate PROPERTIES RUNTIME_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/tests/system")
target_link_libraries(simulate PRIVATE
	protofs_testlib protofs_admin protofs_store protofs_tree protofs_cloud protofs_cluster protofs_engine protofs_base)

# See wrap.h.
foreach(source IN ITEMS network.c platform.c)
	set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${source})
	file(STRINGS ${source} wrapped REGEX "^WRAP\\(")
	list(TRANSFORM wrapped REPLACE "^WRAP\\(([a-z_]+).*" "-Wl,--wrap=\\1")
	target_link_options(simulate PRIVATE ${wrapped})
endforeach()
