/* Linked into the program under AddressSanitizer, so that it also applies where a test clears the environment. */
#include <sanitizer/lsan_interface.h>

const char *__lsan_default_options(void)
{
	return "print_suppressions=0";
}

/* libfuse frees its copy of the mountpoint only when it unmounts. A daemon whose mount was replaced must not unmount. */
const char *__lsan_default_suppressions(void)
{
	return "leak:^fuse_session_mount$\n";
}
