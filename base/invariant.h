/*
 * invariant(): an assertion that stays on in release builds, because a filesystem with inconsistent
 * state must stop before it writes. Never use it to validate input.
 */
#ifndef PROTOFS_BASE_INVARIANT_H
#define PROTOFS_BASE_INVARIANT_H

[[noreturn]] void invariant_failed(const char *expression, const char *file, int line);

#define invariant(expression)                                                                      \
	((expression) ? (void)0 : invariant_failed(#expression, __FILE__, __LINE__))

#endif
