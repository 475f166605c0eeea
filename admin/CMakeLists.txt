protofs_module(admin MODULES store)

# export/libarchive.c loads the library at run time.
target_include_directories(protofs_admin SYSTEM PRIVATE ${ARCHIVE_INCLUDE_DIRS})
