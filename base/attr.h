/* The macros that every module uses. */
#ifndef PROTOFS_BASE_ATTR_H
#define PROTOFS_BASE_ATTR_H

#define CLEANUP(function) [[gnu::cleanup(function)]]
/* On a flexible array: _FORTIFY_SOURCE and the sanitizers check accesses against the member COUNT. */
#define COUNTED_BY(count) __attribute__((counted_by(count)))
/* What the installed library exports; everything else stays hidden. */
#define PROTOFS_API [[gnu::visibility("default")]]

#define ARRAY_SIZE(array) (sizeof(array) / sizeof((array)[0]))

#endif
