# In programs/, each bench_*.c is a program, and so are nullfs and model_disk; slow_flush is a library to preload. The other sources are shared.
file(GLOB programs CONFIGURE_DEPENDS programs/bench_*.c)
file(GLOB shared CONFIGURE_DEPENDS programs/*.c)
list(REMOVE_ITEM shared ${programs})
list(FILTER shared EXCLUDE REGEX "/(model_disk|nullfs|slow_flush)\\.c$")
protofs_include_root(bench "${CMAKE_CURRENT_SOURCE_DIR}" root)

if(FUSE3_VERSION VERSION_GREATER_EQUAL 3.12)	# it uses libfuse's own thread pool
	protofs_program(nullfs programs/nullfs.c)
	target_link_libraries(nullfs PRIVATE protofs_base PkgConfig::FUSE3)
endif()
protofs_program(model_disk programs/model_disk.c)
target_link_libraries(model_disk PRIVATE protofs_base PkgConfig::FUSE3)
add_library(slow_flush MODULE programs/slow_flush.c)
target_link_libraries(slow_flush PRIVATE protofs_options)
set_target_properties(slow_flush PROPERTIES LIBRARY_OUTPUT_DIRECTORY "${CMAKE_RUNTIME_OUTPUT_DIRECTORY}")

# store.c is for bench_engine and bench_tree, bare_s3.c for bench_s3.
list(FILTER shared EXCLUDE REGEX "/(store|bare_s3)\\.c$")
foreach(source IN LISTS programs)
	cmake_path(GET source STEM name)
	protofs_program(${name} ${source} ${shared})
	target_include_directories(${name} PRIVATE "${root}")
	target_link_libraries(${name} PRIVATE protofs_base)
endforeach()

target_sources(bench_engine PRIVATE programs/store.c)
target_sources(bench_tree PRIVATE programs/store.c)
target_link_libraries(bench_tree PRIVATE protofs_tree)
foreach(name IN ITEMS bench_engine bench_paths)
	target_link_libraries(${name} PRIVATE protofs_engine)
endforeach()

target_sources(bench_s3 PRIVATE programs/bare_s3.c)
target_link_libraries(bench_s3 PRIVATE protofs_cloud CURL::libcurl OpenSSL::Crypto)
