# README.md describes the folders.
# A test that cannot run exits 77 after a line "SKIP: <reason>".

pkg_check_modules(CHECK REQUIRED IMPORTED_TARGET check)
find_package(Python3 REQUIRED COMPONENTS Interpreter)

set(modules base engine net cloud cluster tree codec status fs process store daemon admin cmd)
if(TARGET protofs-csi)
	list(APPEND modules csi)
endif()
set(skip_code 77)

protofs_include_root(tests "${CMAKE_CURRENT_SOURCE_DIR}" tests_root)

# There are about 200 unit and fuzz programs, and gold links them in less than half the time.
include(CheckLinkerFlag)
check_linker_flag(C -fuse-ld=gold PROTOFS_HAVE_GOLD)
if(PROTOFS_HAVE_GOLD AND NOT CMAKE_EXE_LINKER_FLAGS MATCHES "-fuse-ld")
	set(fast_linker -fuse-ld=gold)
endif()

# Timeouts only catch hangs: on a busy machine a test can take twenty times as long.
set(timeout_s 1800)
# ./dev test --full lets these try every fault, which takes hours. Their own watchdog ends a shorter run.
set(exhaustive_suites e2e.damage_sweep e2e.failed_calls e2e.repeated_commands)
set(case_s 30)		# of a case that names no limit of its own
set(case_patience 30)	# multiplies the limit of every case

# scripts/test.sh selects suites by their kind (unit, e2e, ...), and by these labels:
#   short    `./dev test` runs it; of an end-to-end suite, the cases that are marked so
#   root     it checks more as root
#   threads  CI's sample for ThreadSanitizer draws from it

# Patterns of the unit suites that are not short: they take more than three seconds, or need root.
set(not_short cloud.read.block_cache "cloud.upload.uploader_(crash|members|plan|remove|two|years)" cluster.cluster
	cluster.consensus.core cluster.coordinator.coordinator cluster.transport.tls codec.format_check
	"engine.(durability|evict|full_disk|restore_tail)" engine.fsck.copy engine.meta.catalogue_faults "engine.rootlog.(faults|root_log)"
	fs.session store.adapters.segments "tree.(changes|damage|follow|meanwhile|rollback|space|sweep_steps|threads)")
list(JOIN not_short "|" not_short)
set(more_as_root unit.cloud.s3.settings unit.engine.disk.disk unit.engine.disk.posix unit.fs.session)

add_executable(measure measure.c)
target_link_libraries(measure PRIVATE protofs_warnings)
target_compile_definitions(measure PRIVATE _GNU_SOURCE)
set_target_properties(measure PROPERTIES RUNTIME_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/tests")

# protofs_test(<name> LABELS l... [NEEDS target...] COMMAND [NAME=VALUE...] c...)
# The target suite.<name> builds what the suite runs.
function(protofs_test name)
	cmake_parse_arguments(PARSE_ARGV 1 arg "" "" "LABELS;NEEDS;COMMAND")
	if(name MATCHES "^unit\\." AND NOT name MATCHES "^unit\\.(${not_short})$")
		list(APPEND arg_LABELS short)
	endif()
	if(name IN_LIST more_as_root)
		list(APPEND arg_LABELS root)
	endif()
	add_custom_target(suite.${name})
	add_dependencies(suite.${name} measure ${arg_NEEDS})
	if(PROTOFS_SANITIZE)
		list(PREPEND arg_COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/sanitized.sh" ${PROTOFS_SANITIZE})
	endif()
	add_test(NAME ${name} COMMAND measure ${arg_COMMAND} COMMAND_EXPAND_LISTS)
	if(name IN_LIST exhaustive_suites)
		set(timeout_s 86400)
	endif()
	set_tests_properties(${name} PROPERTIES
		LABELS "${arg_LABELS}"
		TIMEOUT ${timeout_s}
		ENVIRONMENT "CK_DEFAULT_TIMEOUT=${case_s};CK_TIMEOUT_MULTIPLIER=${case_patience}"
		SKIP_RETURN_CODE ${skip_code})
endfunction()

# --- tests/lib ---
file(GLOB_RECURSE sources CONFIGURE_DEPENDS lib/*.c)
if(sources)
	add_library(protofs_testlib STATIC ${sources})
	target_include_directories(protofs_testlib PUBLIC "${tests_root}")
	target_link_libraries(protofs_testlib
		PUBLIC protofs_base PkgConfig::CHECK
		PRIVATE protofs_options protofs_engine)
	# The simulations spend much of their time in here, and the C library copies faster than inlined code.
	target_compile_options(protofs_testlib PRIVATE -O2 -fno-builtin-memcpy -fno-builtin-memset)
	# lib/fault_alloc.h makes the Nth of these fail. -u takes it out of the archive before any
	# library asks for it.
	target_link_options(protofs_testlib INTERFACE
		-Wl,-u,__wrap_malloc -Wl,-u,__wrap__mark_point -Wl,--wrap=_mark_point)
	foreach(function IN ITEMS
			malloc calloc realloc aligned_alloc posix_memalign strdup strndup)
		target_link_options(protofs_testlib INTERFACE "-Wl,--wrap=${function}")
	endforeach()
else()
	add_library(protofs_testlib INTERFACE)
	target_include_directories(protofs_testlib INTERFACE "${tests_root}")
	target_link_libraries(protofs_testlib INTERFACE protofs_base PkgConfig::CHECK)
endif()

# --- tests/unit ---
# Here the product starts the threads, not the test.
set(uses_threads "background|concurrency|resolver|uploader_damage|writeback")
foreach(module IN LISTS modules)
	file(GLOB_RECURSE sources CONFIGURE_DEPENDS RELATIVE "${CMAKE_CURRENT_SOURCE_DIR}"
		unit/${module}/test_*.c)
	foreach(source IN LISTS sources)
		cmake_path(GET source STEM stem)
		cmake_path(GET source PARENT_PATH folder)
		string(REPLACE "/" "_" target ${folder}/${stem})
		protofs_program(${target} ${source})
		set_target_properties(${target} PROPERTIES
			RUNTIME_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/tests/${folder}"
			OUTPUT_NAME ${stem})
		target_link_libraries(${target} PRIVATE protofs_testlib protofs_${module})
		target_link_options(${target} PRIVATE ${fast_linker})
		string(REGEX REPLACE "^unit/(.*)test_" "\\1" name ${folder}/${stem})
		string(REPLACE "/" "." name ${name})
		set(labels unit)
		file(STRINGS ${source} starts_threads REGEX "pthread_create|periodic_start" LIMIT_COUNT 1)
		if(starts_threads OR stem MATCHES "^test_(${uses_threads})$")
			list(APPEND labels threads)
		endif()
		protofs_test(unit.${name} LABELS ${labels} NEEDS ${target} COMMAND $<TARGET_FILE:${target}>)
	endforeach()
endforeach()
target_link_options(unit_tree_test_update PRIVATE -Wl,--wrap=log_append)
target_compile_definitions(unit_cloud_encoding_test_vectors PRIVATE
	BUCKET_FORMAT_PAGE="${CMAKE_SOURCE_DIR}/docs/internals/bucket-format.md")
target_compile_definitions(unit_cloud_attach_test_decide PRIVATE
	OWNERSHIP_PAGE="${CMAKE_SOURCE_DIR}/docs/reference/ownership.md")

# --- tests/crash ---
file(GLOB sources CONFIGURE_DEPENDS crash/test_*.c)
foreach(source IN LISTS sources)
	cmake_path(GET source STEM stem)
	set(target crash_${stem})
	protofs_program(${target} ${source})
	set_target_properties(${target} PROPERTIES
		RUNTIME_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/tests/crash"
		OUTPUT_NAME ${stem})
	target_link_libraries(${target} PRIVATE protofs_testlib protofs_engine)
	string(REGEX REPLACE "^test_" "" name ${stem})
	protofs_test(crash.${name} LABELS crash NEEDS ${target} COMMAND $<TARGET_FILE:${target}>)
endforeach()

# --- tests/fuzz ---
file(GLOB_RECURSE sources CONFIGURE_DEPENDS fuzz/fuzz_*.c)
if(NOT TARGET protofs-csi)
	list(FILTER sources EXCLUDE REGEX "/fuzz_csi_")
endif()
add_custom_target(fuzz_targets)
foreach(source IN LISTS sources)
	cmake_path(GET source STEM target)
	string(REGEX REPLACE "^fuzz_" "" name ${target})
	set(corpus "${CMAKE_CURRENT_SOURCE_DIR}/fuzz/corpus/${name}")
	if(PROTOFS_FUZZ)
		protofs_program(${target} ${source})
		target_compile_options(${target} PRIVATE -fsanitize=fuzzer)
		target_link_options(${target} PRIVATE -fsanitize=fuzzer)
		# -runs=0: the corpus and nothing else
		set(command $<TARGET_FILE:${target}> -runs=0)
		if(IS_DIRECTORY "${corpus}")
			list(APPEND command "${corpus}")
		endif()
	else()
		protofs_program(${target} ${source} fuzz/replay_main.c)
		target_link_options(${target} PRIVATE ${fast_linker})
		set(command $<TARGET_FILE:${target}> "${corpus}")
	endif()
	add_dependencies(fuzz_targets ${target})
	set_target_properties(${target} PROPERTIES
		RUNTIME_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/tests/fuzz")
	target_link_libraries(${target} PRIVATE
		protofs_testlib protofs_cmd
		protofs_fs protofs_cloud protofs_cluster protofs_engine protofs_base)
	if(name MATCHES "^csi_")
		target_link_libraries(${target} PRIVATE protofs_csi)
	endif()
	protofs_test(fuzz.${name} LABELS fuzz NEEDS ${target} COMMAND ${command})
endforeach()

# --- tests/e2e ---
# The suites that keep several threads of a daemon busy at once.
set(threads bucket_audit checksum_tables client cloud_back cloud_file_eviction cloud_file_outages cloud_removal cloud_waits cluster
	cluster_cloud cluster_coherence cluster_hand_over cluster_operate cluster_roles cluster_run cold collector compact concurrent
	csi_node csi_server download gc http listings mappings quota replicas scrub snapshots space_stress stop_upload upload_window
	workers)
# Suites that keep a real S3 server busy run one at a time. That chain takes longest, so it has priority.
set(servers bench cloud_s3 cold s3_client storm upload_kill9)
# The other long suites start early too, so that none is left running alone at the end.
set(long atoms_in backup_restore cli client_kill9 cluster cluster_sqlite cluster_faults cluster_pause containers damage
	damage_sweep earlier_versions encryption kill9_rounds life model mutation nfs power sim system tools tree
	backup_lost backup_matrix backup_tools copy_back client cloud_back cluster_start cluster_tier disks earlier_settings faults_disk hostile lost_roots store_files)

# Another python3 in PATH (pyenv, a venv) would not see the distribution's packages.
set(pytest PYTEST_DISABLE_PLUGIN_AUTOLOAD=1 /usr/bin/python3 -B -m pytest)

# protofs_script(<label> <name> <labels> <needs> <command>...)
function(protofs_script label name labels needs)
	protofs_test(${label}.${name} LABELS ${labels} NEEDS ${needs}
		COMMAND PROTOFS=$<TARGET_FILE:protofs>
			FAILFS=$<TARGET_FILE:failfs> S3_PROBE=$<TARGET_FILE:s3_probe>
			PYTHONPATH=${CMAKE_CURRENT_SOURCE_DIR}/e2e/lib PROTOFS_BUILD=${CMAKE_BINARY_DIR} ${ARGN})
	if(name IN_LIST long)
		set_tests_properties(${label}.${name} PROPERTIES COST 100)
	endif()
	if(name IN_LIST servers)
		set_tests_properties(${label}.${name} PROPERTIES RESOURCE_LOCK s3_servers COST 200)
	endif()
endfunction()

if(TARGET protofs)
	protofs_program(failfs e2e/programs/failfs.c)	# a disk that fails on demand
	target_link_libraries(failfs PRIVATE PkgConfig::FUSE3)
	set_target_properties(failfs PROPERTIES RUNTIME_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/tests/e2e")
	protofs_program(s3_probe e2e/programs/s3_probe.c)	# a block store in the hands of a script
	target_link_libraries(s3_probe PRIVATE protofs_cloud)
	set_target_properties(s3_probe PROPERTIES RUNTIME_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/tests/e2e")
	foreach(library IN ITEMS late_reply older_daemon other_fuse pause_commit pause_killed slow_read unreadable whole_xstate)	# preloaded
		add_library(${library} MODULE e2e/programs/${library}.c)
		target_link_libraries(${library} PRIVATE protofs_warnings)
		target_compile_definitions(${library} PRIVATE _GNU_SOURCE)
		set_target_properties(${library} PROPERTIES PREFIX "" C_VISIBILITY_PRESET default
			LIBRARY_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/tests/e2e")
	endforeach()
	target_link_libraries(late_reply PRIVATE PkgConfig::FUSE3)
	target_link_libraries(pause_killed PRIVATE PkgConfig::FUSE3)
	if(PROTOFS_SANITIZE MATCHES "address")
		target_sources(protofs PRIVATE e2e/programs/leak_suppressions.c)
	endif()
	if(CMAKE_BUILD_TYPE STREQUAL "Debug")
		target_sources(protofs PRIVATE e2e/programs/cheap_keys.c)
		target_link_options(protofs PRIVATE -Wl,--wrap=key_object_wrap)
	endif()
	file(GLOB scripts CONFIGURE_DEPENDS e2e/*/test_*.py)
	if(NOT TARGET protofs-csi)	# our presets require it
		list(FILTER scripts EXCLUDE REGEX "/e2e/csi/")
	endif()
	foreach(script IN LISTS scripts)
		string(REGEX REPLACE ".*/([^/]+)/test_([^/]+)\\.py$" "\\1/\\2" path "${script}")
		cmake_path(GET path FILENAME name)
		set(labels e2e)
		file(STRINGS ${script} short_case REGEX "^@pytest\\.mark\\.short" LIMIT_COUNT 1)
		if(short_case)
			list(APPEND labels short)
		endif()
		if(name IN_LIST threads)
			list(APPEND labels threads)
		endif()
		protofs_script(e2e ${name} "${labels}" e2e_programs ${pytest} "${script}")
	endforeach()
endif()

# --- tests/system ---
# The sanitizers cannot follow its coroutines. tests/torture/part_system.py runs it.
if(TARGET protofs AND NOT PROTOFS_SANITIZE)
	add_subdirectory(system)
endif()

# --- tests/torture ---
foreach(program IN ITEMS disks power sim)
	file(GLOB sources CONFIGURE_DEPENDS torture/${program}/*.c)
	protofs_program(torture_${program} ${sources})
	set_target_properties(torture_${program} PROPERTIES
		RUNTIME_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/tests/torture"
		OUTPUT_NAME ${program})
	target_link_libraries(torture_${program} PRIVATE
		protofs_testlib protofs_cmd
		protofs_fs protofs_cloud protofs_cluster protofs_engine protofs_base)
endforeach()

# A library to preload: chosen system calls fail. It stands in for the C library's 64-bit names itself.
add_library(failcalls MODULE e2e/programs/failcalls.c)
target_link_libraries(failcalls PRIVATE protofs_warnings ${CMAKE_DL_LIBS})
target_compile_definitions(failcalls PRIVATE _GNU_SOURCE)
set_target_properties(failcalls PROPERTIES PREFIX "" C_VISIBILITY_PRESET default
	LIBRARY_OUTPUT_DIRECTORY "${CMAKE_BINARY_DIR}/tests/torture")

if(TARGET protofs)
	add_custom_target(e2e_programs)
	add_dependencies(e2e_programs protofs failfs s3_probe late_reply older_daemon other_fuse pause_commit pause_killed slow_read unreadable whole_xstate failcalls model_disk)
	if(TARGET protofs-csi)
		add_dependencies(e2e_programs protofs-csi)
	endif()
	add_custom_target(torture_programs)
	add_dependencies(torture_programs e2e_programs torture_disks torture_power torture_sim fuzz_targets)
	if(TARGET simulate)
		add_dependencies(torture_programs simulate)
	endif()
	file(GLOB scripts CONFIGURE_DEPENDS torture/part_*.py)
	list(FILTER scripts EXCLUDE REGEX "/part_repeat\\.py$")	# it has no short form
	foreach(script IN LISTS scripts)
		cmake_path(GET script STEM stem)
		string(REGEX REPLACE "^part_" "" name ${stem})
		protofs_script(torture ${name} torture torture_programs /usr/bin/python3 -B "${script}")
	endforeach()
endif()

# --- tests/build ---
# What each target is really compiled with, for the proof that the layers hold.
set(layers)
foreach(module IN LISTS modules)
	if(TARGET protofs_${module}_objects)
		set(roots $<TARGET_PROPERTY:protofs_${module}_objects,INCLUDE_DIRECTORIES>)
		list(APPEND layers "${module}=$<JOIN:${roots},:>")
	endif()
endforeach()
protofs_test(build.layering LABELS build
	COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/build/layering.sh"
		${CMAKE_C_COMPILER} "${CMAKE_SOURCE_DIR}" ${layers})
# Within a module, the folders are checked whenever the program is relinked.
add_custom_command(OUTPUT folders.checked DEPENDS protofs build/folders.py
	COMMAND ${Python3_EXECUTABLE} -B "${CMAKE_CURRENT_SOURCE_DIR}/build/folders.py" "${CMAKE_BINARY_DIR}"
	COMMAND ${CMAKE_COMMAND} -E touch folders.checked)
add_custom_target(folders ALL DEPENDS folders.checked)
protofs_test(build.versions LABELS build
	COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/build/versions.sh" "${CMAKE_SOURCE_DIR}")
protofs_test(build.includes LABELS build
	COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/build/includes.sh" "${CMAKE_SOURCE_DIR}")
protofs_test(build.sleeps LABELS build
	COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/build/sleeps.sh" "${CMAKE_SOURCE_DIR}")
protofs_test(build.manual LABELS build
	COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/build/manual.sh" "${CMAKE_SOURCE_DIR}")
protofs_test(build.mount_helper LABELS build
	COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/build/mount_helper.sh"
		"${CMAKE_SOURCE_DIR}/packaging/mount.protofs")

protofs_test(build.mutations LABELS build
	COMMAND ${Python3_EXECUTABLE} -B "${CMAKE_CURRENT_SOURCE_DIR}/mutations/test_runner.py")
protofs_test(build.summary LABELS build
	COMMAND ${Python3_EXECUTABLE} -B "${CMAKE_CURRENT_SOURCE_DIR}/build/summary.py")
if(TARGET protofs_engine_shared AND NOT PROTOFS_SANITIZE)
	protofs_test(build.abi LABELS build NEEDS protofs_engine_shared
		COMMAND ${Python3_EXECUTABLE} -B "${CMAKE_CURRENT_SOURCE_DIR}/build/abi.py"
			${CMAKE_C_COMPILER} $<TARGET_FILE:protofs_engine_shared>)
	protofs_script(build interfaces build e2e_programs ${pytest} "${CMAKE_CURRENT_SOURCE_DIR}/build/interfaces.py")
	protofs_script(build minimums build e2e_programs ${pytest} "${CMAKE_CURRENT_SOURCE_DIR}/build/minimums.py")
	protofs_script(build portable build e2e_programs ${pytest} "${CMAKE_CURRENT_SOURCE_DIR}/build/portable.py")
	protofs_test(build.install LABELS build
		COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/build/install.sh" ${CMAKE_COMMAND} "${CMAKE_BINARY_DIR}")
	protofs_test(build.consumer LABELS build
		COMMAND "${CMAKE_CURRENT_SOURCE_DIR}/build/consumer.sh"
			${CMAKE_COMMAND} "${CMAKE_BINARY_DIR}" ${CMAKE_C_COMPILER})
endif()
