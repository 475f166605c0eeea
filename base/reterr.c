/* Formats the details of an error. */
#include "base/reterr.h"

#include <stddef.h>
#include <stdio.h>
#include <string.h>

#define ELLIPSIS " ..."

/* Two paths and a cause fit. */
constexpr int WHOLE_SIZE = 9 << 10;

/* Cuts at spaces: half a character would be invalid, and the log cannot hide the secret in half a URL. */
static void shorten(const char *whole, size_t length, char text[static RETERR_TEXT_SIZE])
{
	const size_t room = RETERR_TEXT_SIZE - sizeof(ELLIPSIS);
	const char *gap = memrchr(whole, ' ', room - RETERR_ADVICE_MAX);
	const size_t head = gap ? (size_t)(gap - whole) : 0;
	const char *tail = strchr(whole + length - (room - head), ' ');

	if (tail)
		(void)snprintf(text, RETERR_TEXT_SIZE, "%.*s" ELLIPSIS "%s", (int)head, whole,
			       tail);
	else
		(void)snprintf(text, RETERR_TEXT_SIZE, "%.*s", RETERR_TEXT_SIZE - 1, whole);
}

void reterr_vset(struct reterr *err, int code, const char *format, va_list args)
{
	char whole[WHOLE_SIZE];

	if (!err)
		return;
	whole[0] = '\0';
	(void)vsnprintf(whole, sizeof(whole), format, args);
	const size_t length = strlen(whole);
	if (length < sizeof(err->text))
		memcpy(err->text, whole, length + 1);
	else
		shorten(whole, length, err->text);
	err->code = code;
	err->retry_after_ms = 0;
	err->answered = false;
	err->remedy = 0;
}

int reterr_set(struct reterr *err, int code, const char *format, ...)
{
	va_list args;

	va_start(args, format);
	reterr_vset(err, code, format, args);
	va_end(args);
	return code;
}

void reterr_wrap(struct reterr *err, const char *format, ...)
{
	char context[RETERR_TEXT_SIZE];
	va_list args;

	if (!err)
		return;
	va_start(args, format);
	const int length = vsnprintf(context, sizeof(context), format, args);
	va_end(args);
	const size_t size = strlen(err->text) + 1;
	if (length < 0 || (size_t)length + size > sizeof(err->text))
		return;
	memmove(err->text + length, err->text, size);
	memcpy(err->text, context, (size_t)length);
}
