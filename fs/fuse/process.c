/* Inspects calling processes through /proc: signals, working directories and locks. */
#include "fs/fuse/process.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/syscall.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/io.h"
#include "base/model/author.h"
#include "process/mountinfo.h"
#include "process/proc_self.h"

constexpr int STATUS_SIZE = 2048;

/* Whether /proc/TID is the thread that the kernel calls TID in its requests. */
static bool is_visible(pid_t tid)
{
	static atomic_bool has_own_proc;

	if (tid > 0 && !has_own_proc)
		has_own_proc = proc_is_own();
	return tid > 0 && has_own_proc;
}

/* Reads /proc/TID/NAME as a string. -ESRCH. */
static int proc_read(pid_t tid, const char *name, char text[static STATUS_SIZE])
{
	char path[PATH_MAX];
	if (!is_visible(tid))
		return -ESRCH;
	snprintf(path, sizeof(path), "/proc/%d/%s", (int)tid, name);
	return io_read_start(AT_FDCWD, path, text, STATUS_SIZE) > 0 ? 0 : -ESRCH;
}

/* Parses the number after KEY, which includes the preceding newline. Returns 0 if KEY is absent. */
static uint64_t status_number(const char *text, const char *key, int base)
{
	const char *line = strstr(text, key);
	return line ? strtoull(line + strlen(key), nullptr, base) : 0;
}

int process_of_thread(pid_t tid, pid_t *ret)
{
	char text[STATUS_SIZE];

	/* Signal 0 only tests whether TID is the main thread, which is much faster than /proc. */
	if (tid > 0 && (syscall(SYS_tgkill, tid, tid, 0) == 0 || errno == EPERM)) {
		*ret = tid;
		return 0;
	}
	int r = proc_read(tid, "status", text);
	if (r < 0)
		return r;
	pid_t process = (pid_t)status_number(text, "\nTgid:", 10);
	if (process <= 0)
		return -ESRCH;
	*ret = process;
	return 0;
}

size_t process_groups(pid_t tid, uint32_t *ret, size_t max)
{
	char text[STATUS_SIZE];
	size_t count = 0;

	char *at = proc_read(tid, "status", text) < 0 ? nullptr : strstr(text, "\nGroups:\t");
	for (at = at ? at + strlen("\nGroups:\t") : nullptr;
	     at && count < max && *at >= '0' && *at <= '9'; at++) {
		ret[count] = (uint32_t)strtoul(at, &at, 10);
		if (*at != ' ') /* the text is cut off */
			break;
		count++;
	}
	return count;
}

int process_describe(pid_t process, struct author_process *ret, pid_t *ret_parent)
{
	enum { PARENT, GROUP, SESSION, TERMINAL, FOREGROUND, THREADS = 16, START = 18, FIELDS };
	char text[STATUS_SIZE], name[32];
	long long fields[FIELDS];

	if (proc_read(process, "stat", text) < 0)
		return -ESRCH;
	/* The command name may contain any character, so count fields from its end. */
	const char *begin = strchr(text, '(');
	char *end = strrchr(text, ')');
	if (!begin || !end || strlen(end) < sizeof(") Z "))
		return -ESRCH;
	char *at = end + strlen(") Z");
	for (size_t i = 0; i < FIELDS; i++)
		fields[i] = strtoll(at, &at, 10);
	if (end[2] == 'Z' && fields[THREADS] <= 1)
		return -ESRCH;
	*ret = (struct author_process){.pid = (uint64_t)process,
				       .group = (uint64_t)fields[GROUP],
				       .session = (uint64_t)fields[SESSION],
				       .start = (uint64_t)fields[START]};
	if (fields[TERMINAL] != 0)
		ret->flags = AUTHOR_HAS_TERMINAL |
			     (fields[FOREGROUND] != fields[GROUP] ? AUTHOR_IN_BACKGROUND : 0U);
	(void)snprintf(ret->name, sizeof(ret->name), "%.*s", (int)(end - begin - 1), begin + 1);
	*ret_parent = (pid_t)fields[PARENT];

	(void)snprintf(name, sizeof(name), "task/%d/io", (int)process); /* without its children */
	if (proc_read(process, name, text) == 0) {
		ret->reads = status_number(text, "\nsyscr:", 10);
		ret->writes = status_number(text, "\nsyscw:", 10);
	}
	return 0;
}

bool process_is_named(pid_t tid, const char *name)
{
	char text[STATUS_SIZE];
	const size_t length = strlen(name);

	return proc_read(tid, "comm", text) == 0 && strncmp(text, name, length) == 0 &&
	       text[length] == '\n';
}

/* Parses the filesystem id, which is the fourth number after KEY. */
static bool status_id(const char *text, const char *key, uint32_t *ret)
{
	const char *line = strstr(text, key);
	const char *at = line ? line + strlen(key) : "";

	for (unsigned i = 0; i < 4; i++) {
		char *end;
		*ret = (uint32_t)strtoul(at, &end, 10);
		if (end == at || *end == '\0')
			return false;
		at = end;
	}
	return true;
}

int process_ids(pid_t tid, uid_t *ret_uid, gid_t *ret_gid)
{
	char text[STATUS_SIZE];
	uint32_t uid, gid;

	if (proc_read(tid, "status", text) < 0 || !status_id(text, "\nUid:", &uid) ||
	    !status_id(text, "\nGid:", &gid))
		return -ESRCH;
	*ret_uid = uid;
	*ret_gid = gid;
	return 0;
}

static uint64_t signal_bit(int number)
{
	return (uint64_t)1 << (number - 1);
}

enum process_fate process_fate(pid_t tid)
{
	/* The default action of these signals does not terminate the process. */
	const uint64_t harmless = signal_bit(SIGCHLD) | signal_bit(SIGCONT) | signal_bit(SIGURG) |
				  signal_bit(SIGWINCH) | signal_bit(SIGSTOP) | signal_bit(SIGTSTP) |
				  signal_bit(SIGTTIN) | signal_bit(SIGTTOU);
	const uint64_t cancelling = signal_bit(SIGINT) | signal_bit(SIGTERM) | signal_bit(SIGHUP) |
				    signal_bit(SIGQUIT);
	char text[STATUS_SIZE];

	if (proc_read(tid, "status", text) < 0)
		return PROCESS_UNSEEN;
	uint64_t pending = status_number(text, "\nSigPnd:", 16) | /* the thread's */
			   status_number(text, "\nShdPnd:", 16);  /* and the process's */
	uint64_t survived = status_number(text, "\nSigBlk:", 16) |
			    status_number(text, "\nSigIgn:", 16) |
			    status_number(text, "\nSigCgt:", 16) | harmless;
	/* Any fatal signal makes SIGKILL pending in each thread of the process. */
	if (pending & ~(survived & ~signal_bit(SIGKILL)))
		return PROCESS_DIES;
	return pending & cancelling & ~status_number(text, "\nSigBlk:", 16) ? PROCESS_CANCELLED
									    : PROCESS_LIVES;
}

bool process_was_killed(pid_t tid)
{
	constexpr int FIELDS_BEFORE_FLAGS = 6;
	constexpr int SIGNALED = 0x400 /* PF_SIGNALED */;
	char text[STATUS_SIZE];

	if (proc_read(tid, "stat", text) < 0)
		return false;
	/* The command name may contain any character, so count fields from its end. */
	const char *at = strrchr(text, ')');
	for (int i = 0; at && i <= FIELDS_BEFORE_FLAGS; i++)
		at = strchr(at + 1, ' ');
	return at && strtoul(at + 1, nullptr, 10) & SIGNALED;
}

/* A FUSE file handle consists of the node id, high half first, and the generation. */
static int node_id_at(int directory, const char *path, uint64_t *ret)
{
	constexpr int FUSE_HANDLE_TYPE = 0x81;
	uint32_t words[3] = {};
	union {
		struct file_handle handle;
		char space[sizeof(struct file_handle) + sizeof(words)];
	} buffer = {.handle.handle_bytes = sizeof(words)};
	int mount_id;

	int r = name_to_handle_at(directory, path, &buffer.handle, &mount_id, AT_SYMLINK_FOLLOW);
	if (r < 0 && errno != EOPNOTSUPP && errno != EOVERFLOW)
		return -errno;
	if (r == 0 && buffer.handle.handle_type == FUSE_HANDLE_TYPE)
		memcpy(words, buffer.space + sizeof(struct file_handle), sizeof(words));
	*ret = (uint64_t)words[0] << 32 | words[1];
	return 0;
}

bool process_lives(pid_t process)
{
	return process > 0 && (kill(process, 0) == 0 || errno == EPERM);
}

static bool refers_to(int directory, const char *name, dev_t device, uint64_t id)
{
	uint64_t found = 0;
	struct statx attr;

	return statx(directory, name, AT_STATX_DONT_SYNC, 0, &attr) == 0 &&
	       makedev(attr.stx_dev_major, attr.stx_dev_minor) == device &&
	       node_id_at(directory, name, &found) == 0 && found == id;
}

static bool holds_flock(pid_t tid, const char *descriptor)
{
	char name[sizeof("fdinfo/") + NAME_MAX], text[STATUS_SIZE];

	snprintf(name, sizeof(name), "fdinfo/%s", descriptor);
	return proc_read(tid, name, text) == 0 && strstr(text, "FLOCK  ADVISORY  WRITE");
}

/* The entries come in the order of their numbers, after the two dots. */
static bool has_descriptor(pid_t tid, dev_t device, uint64_t id, bool with_flock)
{
	constexpr int DESCRIPTORS = 64;
	constexpr int ENTRY_SIZE = 24;
	alignas(struct dirent64) char entries[(2 + DESCRIPTORS) * ENTRY_SIZE];
	char path[32];

	if (!is_visible(tid))
		return false;
	snprintf(path, sizeof(path), "/proc/%d/fd", (int)tid);
	CLEANUP(fd_close) int directory = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	const ssize_t size = directory < 0 ? 0 : getdents64(directory, entries, sizeof(entries));
	for (ssize_t at = 0; at < size;) {
		const struct dirent64 *entry = (const void *)(entries + at);
		if (entry->d_type == DT_LNK && refers_to(directory, entry->d_name, device, id) &&
		    (!with_flock || holds_flock(tid, entry->d_name)))
			return true;
		at += entry->d_reclen;
	}
	return false;
}

bool process_has_open(pid_t tid, dev_t device, uint64_t id)
{
	return has_descriptor(tid, device, id, false);
}

bool process_has_flock(pid_t tid, dev_t device, uint64_t id)
{
	return has_descriptor(tid, device, id, true);
}

int process_directory(pid_t tid, dev_t *ret_device, uint64_t *ret_id)
{
	struct statx attr;
	char path[32];

	if (!is_visible(tid))
		return -ESRCH;
	snprintf(path, sizeof(path), "/proc/%d/cwd", (int)tid);
	if (statx(AT_FDCWD, path, AT_STATX_DONT_SYNC, STATX_INO, &attr) < 0)
		return errno == ENOENT ? -ESRCH : -errno;
	*ret_device = makedev(attr.stx_dev_major, attr.stx_dev_minor);
	return node_id_at(AT_FDCWD, path, ret_id);
}

bool process_directory_is_dead(pid_t tid, dev_t device)
{
	struct statfs unused;
	char path[32];

	snprintf(path, sizeof(path), "/proc/%d/cwd", (int)tid);
	return mountinfo_find(tid, &(struct mountinfo_query){.device = device}, nullptr) < 0 &&
	       statfs(path, &unused) < 0 && errno == ENOTCONN;
}

bool process_sees_all(void)
{
	char text[STATUS_SIZE];

	return io_read_start(AT_FDCWD, "/proc/self/status", text, sizeof(text)) > 0 &&
	       status_number(text, "\nCapEff:", 16) & (uint64_t)1 << CAP_SYS_PTRACE;
}
