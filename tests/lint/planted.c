/* Defects that ./dev lint must report. A comment "TOOL: CHECK" marks the line of each report. */
#include <errno.h>
#include <stdlib.h>
#include <string.h>

#include "base/attr.h"
#include "base/buf.h"
#include "base/reterr.h"

int step(int value);

int leak_on_error_path(char **ret, struct reterr *err)
{
	CLEANUP(buf_done) struct buf text = {.max = 8};
	char *name = malloc(8);
	if (!name)
		return -ENOMEM;
	if (buf_append_text(&text, "name") < 0)
		return reterr_set(err, -errno, "failed"); /* tidy: unix.Malloc */
	*ret = name;
	return 0;
}

static void release(int *value)
{
	free(value);
}

int use_after_free(int *value)
{
	if (step(0) < 0)
		release(value);
	return *value; /* tidy: unix.Malloc */
}

void double_free(int *value)
{
	if (step(0) < 0)
		release(value);
	free(value); /* tidy: unix.Malloc */
}

int null_dereference(int *value)
{
	int *found = step(0) < 0 ? nullptr : value;
	return *found; /* tidy: core.NullDereference */
}

static void set_on_success(int *ret)
{
	if (step(0) == 0)
		*ret = 1;
}

int uninitialized_result(void)
{
	int value;
	set_on_success(&value);
	return value; /* tidy: core.uninitialized */
}

int uninitialized_argument(void)
{
	int value;
	if (step(0) == 0) /* clang: sometimes-uninitialized */
		value = 1;
	return step(value);
}

int *unchecked_allocation(void)
{
	int *value = malloc(sizeof(*value));
	*value = 1; /* gcc: possible-null-dereference */
	return value;
}

size_t null_argument(const char *name)
{
	if (!name)
		(void)step(0);
	return strlen(name); /* tidy: core.NonNullParamChecker */
}

[[nodiscard]] int out_of_bounds(void *)
{
	constexpr int COUNT = 4;
	int values[COUNT] = {};
	for (int i = 0; i <= COUNT; i++)
		values[i] = step(i); /* cppcheck: arrayIndexOutOfBounds */
	return values[0];
}
