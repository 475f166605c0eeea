/* Caches the descriptions of callers; see authors.h. */
#include "fs/fuse/authors.h"

#include <errno.h>
#include <fcntl.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/clock.h"
#include "base/hash.h"
#include "base/io.h"
#include "base/lock.h"
#include "fs/fuse/process.h"

constexpr int PROCESSES = 256;
constexpr int THREADS = 1024;
constexpr int OPENERS = 1024;

struct authors {
	uint64_t machine; /* immutable */
	atomic_uint member;

	struct mutex lock; /* a leaf */
	struct described {
		pid_t process;
		uid_t uid; /* as the caller has given it */
		uint64_t until_ms;
		struct author_text text;
	} processes[PROCESSES];
	struct thread {
		pid_t id, process;
		uint64_t until_ms;
	} threads[THREADS];
	struct opener {
		uint64_t inode;
		struct author_caller caller;
	} openers[OPENERS];
};

int authors_new(struct authors **ret)
{
	struct {
		char boot[40];
		uint64_t pid_namespace;
	} machine = {};
	struct stat st = {};

	*ret = calloc(1, sizeof(**ret));
	if (!*ret)
		return -ENOMEM;
	/* Without /proc, no caller has a process to which these would apply. */
	(void)io_read_start(AT_FDCWD, "/proc/sys/kernel/random/boot_id", machine.boot,
			    sizeof(machine.boot));
	(void)stat("/proc/self/ns/pid", &st);
	machine.pid_namespace = st.st_ino;
	(*ret)->machine = hash64_of(&machine, sizeof(machine));
	mutex_init(&(*ret)->lock, "fs.authors");
	return 0;
}

void authors_free(struct authors *authors)
{
	if (!authors)
		return;
	mutex_done(&authors->lock);
	free(authors);
}

void authors_set_member(struct authors *authors, uint32_t member)
{
	atomic_store(&authors->member, member);
}

/* Returns 0 if the daemon cannot see THREAD. */
static pid_t process_of(struct authors *authors, pid_t id, uint64_t now_ms)
{
	struct thread *slot = &authors->threads[(unsigned)id % THREADS];

	mutex_lock(&authors->lock);
	struct thread thread = *slot;
	mutex_unlock(&authors->lock);
	if (id == 0 || (thread.id == id && now_ms < thread.until_ms))
		return id ? thread.process : 0;
	thread = (struct thread){.id = id, .until_ms = now_ms + AUTHOR_STEP_MS};
	if (process_of_thread(id, &thread.process) < 0)
		return 0;
	mutex_lock(&authors->lock);
	*slot = thread;
	mutex_unlock(&authors->lock);
	return thread.process;
}

/*
 * The chain ends with the leader of a terminal. It goes on if that is a fork of its parent, as when sudo gives
 * its command a terminal of its own.
 */
static void read_chain(pid_t process, struct author *author)
{
	while (author->count < AUTHOR_CHAIN_MAX && process > 0) {
		struct author_process *link = &author->chain[author->count];
		if (process_describe(process, link, &process) < 0 ||
		    (author->count > 0 && author_leads_terminal(link - 1) &&
		     !(link->flags & AUTHOR_HAS_TERMINAL && strcmp(link->name, link[-1].name) == 0)))
			break;
		author->count++;
	}
}

static void read_author(const struct authors *authors, const struct author_caller *caller,
			pid_t process, struct author_text *ret)
{
	struct author author = {.id.uid = caller->uid,
				.machine = authors->machine,
				.member = atomic_load(&authors->member)};
	struct timespec now;
	gid_t unused;

	if (caller->uid == (uid_t)-1)
		(void)process_ids(caller->thread, &author.id.uid, &unused);
	(void)gethostname(author.host, sizeof(author.host) - 1);
	read_chain(process, &author);
	(void)clock_gettime(CLOCK_BOOTTIME, &now);
	const uint64_t now_ns = (uint64_t)now.tv_sec * SECOND_NS + (uint64_t)now.tv_nsec;
	author.uptime = now_ns / (SECOND_NS / (uint64_t)sysconf(_SC_CLK_TCK));
	const uint64_t identity[] = {author.machine,      author.member,         author.id.uid,
				     author.chain[0].pid, author.chain[0].start, now_ns};
	author.id.process = hash64_of(identity, sizeof(identity) - sizeof(now_ns));
	author.id.key = hash64_of(identity, sizeof(identity));
	ret->size = author_store(&author, ret->bytes);
}

static void copy_text(struct author_text *to, const struct author_text *from)
{
	to->size = from->size;
	memcpy(to->bytes, from->bytes, from->size);
}

/* Returns false if CALLER may execute, and PROCESS has no description. */
static bool describe(struct authors *authors, const struct author_caller *caller, pid_t process,
		     uint64_t now_ms, struct author_text *ret)
{
	struct described *slot = &authors->processes[((unsigned)process + caller->uid) % PROCESSES];
	const bool reads = !caller->may_execute || process == 0;

	for (bool has_read = false;; has_read = true) {
		mutex_lock(&authors->lock);
		const bool is_known = slot->text.size > 0 && slot->process == process &&
				      slot->uid == caller->uid &&
				      (now_ms < slot->until_ms || !reads);
		if (is_known) { /* perhaps by another thread, in the meantime */
			copy_text(ret, &slot->text);
		} else if (has_read) {
			slot->process = process;
			slot->uid = caller->uid;
			slot->until_ms = now_ms + AUTHOR_STEP_MS;
			copy_text(&slot->text, ret);
		}
		mutex_unlock(&authors->lock);
		if (is_known || has_read || !reads)
			return is_known || has_read;
		read_author(authors, caller, process, ret);
	}
}

void authors_describe(struct authors *authors, const struct author_caller *caller,
		      struct author_text *ret)
{
	const uint64_t now_ms = clock_now_ms();

	if (!describe(authors, caller, process_of(authors, caller->thread, now_ms), now_ms, ret))
		(void)describe(authors, caller, 0, now_ms, ret);
}

void authors_note_opener(struct authors *authors, const struct author_caller *caller,
			 uint64_t inode)
{
	struct opener opener = {inode, *caller};
	struct author_text unused;

	authors_describe(authors, caller, &unused);
	opener.caller.thread = process_of(authors, caller->thread, clock_now_ms());
	opener.caller.may_execute = true;
	mutex_lock(&authors->lock);
	authors->openers[inode % OPENERS] = opener;
	mutex_unlock(&authors->lock);
}

void authors_describe_opener(struct authors *authors, uint64_t inode, struct author_text *ret)
{
	const uint64_t now_ms = clock_now_ms();

	mutex_lock(&authors->lock);
	struct opener opener = authors->openers[inode % OPENERS];
	mutex_unlock(&authors->lock);
	if (opener.inode != inode)
		opener.caller = (struct author_caller){.uid = (uid_t)-1};
	if (!describe(authors, &opener.caller, opener.caller.thread, now_ms, ret))
		(void)describe(authors, &opener.caller, 0, now_ms, ret);
}
