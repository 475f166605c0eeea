/* Creates a store with default settings for a test. */
#ifndef PROTOFS_TESTS_UNIT_STORE_EMPTY_STORE_H
#define PROTOFS_TESTS_UNIT_STORE_EMPTY_STORE_H

#include <check.h>

#include "store/attach/create.h"

static inline void empty_store_make(const char *path)
{
	struct settings none = {};
	struct destination to;

	ck_assert_int_eq(destination_open_in_place(path, &to, nullptr), 0);
	ck_assert_int_eq(store_create(&(struct store_recipe){.settings = &none}, &to, nullptr), 0);
}

#endif
