/* The macros that every module uses. */
#ifndef PROTOFS_BASE_ATTR_H
#define PROTOFS_BASE_ATTR_H

#define CLEANUP(function) [[gnu::cleanup(function)]]
/* What the installed library exports; everything else stays hidden. */
#define PROTOFS_API [[gnu::visibility("default")]]

#define ARRAY_SIZE(array) (sizeof(array) / sizeof((array)[0]))

#endif
