/*
 * Error details as an output parameter, never a global. The return code is for the caller; the text
 * is for the user: what failed, where, and what to do. Setters accept nullptr.
 *
 * The advice comes last. A text that is too long loses words in its middle, so the advice survives any
 * number of callers that add their context. Never cut an error's text with a precision.
 */
#ifndef PROTOFS_BASE_RETERR_H
#define PROTOFS_BASE_RETERR_H

#include <stdarg.h>
#include <stdint.h>

enum { RETERR_TEXT_SIZE = 480 };
enum { RETERR_ADVICE_MAX = 300 }; /* the bytes at the end of a text that are always kept */

struct reterr {
	int code; /* -errno, 0 when nothing was set */
	/* The server's Retry-After, or 0. Set it after reterr_set(). */
	uint64_t retry_after_ms;
	/* The server was reachable, and TEXT has its reply. Set it after reterr_set(). */
	bool answered;
	char text[RETERR_TEXT_SIZE];
	union {
		uint64_t reserved[2];
		uint32_t remedy; /* the standard advice that TEXT ends with, or 0. Internal */
	};
};

/*
 * Sets ERR and returns CODE, so that a failing function can end with `return reterr_set(...)`. The
 * arguments may point into ERR.
 */
[[gnu::format(printf, 3, 4)]] int reterr_set(struct reterr *err, int code, const char *format, ...);
[[gnu::format(printf, 3, 0)]] void reterr_vset(struct reterr *err, int code, const char *format,
					       va_list args);

/* Puts context before the text of ERR, unless that would shorten it. Keeps the other fields. */
[[gnu::format(printf, 2, 3)]] void reterr_wrap(struct reterr *err, const char *format, ...);

#endif
