/* Replaces a function at link time. CMakeLists.txt passes --wrap for each line that begins with WRAP. */
#ifndef PROTOFS_TESTS_SYSTEM_WRAP_H
#define PROTOFS_TESTS_SYSTEM_WRAP_H

#define WRAP(name, ...)                                                                            \
	extern typeof(name) __real_##name, __wrap_##name;                                          \
	int __wrap_##name(__VA_ARGS__)

#endif
