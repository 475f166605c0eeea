/*
 * What clang's analyzer cannot see from a single source file. ./dev lint includes this header
 * before each file of the product.
 *
 * The analyzer ignores the cleanup attribute. That matters only if a function both calls malloc()
 * and leaves the free() to CLEANUP: there, use a struct buf or call the destructor.
 */
#ifndef PROTOFS_TESTS_LINT_MODEL_H
#define PROTOFS_TESTS_LINT_MODEL_H

#include <dirent.h>
#include <errno.h>

#include "base/hash_table.h"
#include "base/reterr.h"

/* errno is positive, so -errno never means success. */
static inline int *model_errno(void)
{
	int *location = &errno;
	if (*location <= 0)
		__builtin_unreachable();
	return location;
}
#undef errno
#define errno (*model_errno())

/* dirfd() does not fail on Linux. */
int model_dirfd(DIR *directory);
#define dirfd(directory) model_dirfd(directory)

/* reterr_set() returns CODE. */
static inline int model_result(int, int known)
{
	return known;
}
#define reterr_set(err, code, ...) model_result(reterr_set(err, code, __VA_ARGS__), code)

/* The table keeps the entry, although the const key points into the same allocation. */
void model_keep(void *pointer);
#define hash_table_insert(table, link, ...)                                                        \
	(hash_table_insert(table, link, __VA_ARGS__), model_keep(link))

#endif
