/*
 * Error details as an output parameter, never a global. The return code is for the caller; the text
 * is for the user: what failed, where, and what to do. Setters accept NULL.
 */
#ifndef PROTOFS_BASE_RETERR_H
#define PROTOFS_BASE_RETERR_H

#include <stdbool.h>
#include <stdint.h>

#include "base/attr.h"

enum { RETERR_TEXT_SIZE = 480 };

struct reterr {
	int code; /* -errno, 0 when nothing was set */
	/* The server's Retry-After, or 0. Set it after reterr_set(). */
	uint64_t retry_after_ms;
	/* The server was reachable, and TEXT has its reply. Set it after reterr_set(). */
	bool answered;
	char text[RETERR_TEXT_SIZE];
	uint64_t reserved[2];
};

/* Sets ERR and returns CODE, so that a failing function can end with `return reterr_set(...)`. */
int reterr_set(struct reterr *err, int code, const char *format, ...) PRINTF_LIKE(3, 4);

#endif
