/*
 * An LD_PRELOAD library that delays each fsync and fdatasync by a millisecond. A store in memory then models one on a
 * dedicated disk, such as a cloud volume.
 */
#include <sys/prctl.h>
#include <sys/syscall.h>
#include <unistd.h>

constexpr int FLUSH_US = 1000;

static int slowly(long call, int fd)
{
	(void)prctl(PR_SET_TIMERSLACK, 1UL); /* or the kernel may add 50 us */
	(void)usleep(FLUSH_US);
	return (int)syscall(call, fd);
}

[[gnu::visibility("default")]] int fsync(int fd)
{
	return slowly(SYS_fsync, fd);
}

[[gnu::visibility("default")]] int fdatasync(int fildes)
{
	return slowly(SYS_fdatasync, fildes);
}
