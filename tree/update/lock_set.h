/* The locks on one file, by the rules of fcntl(2). Pure code; the caller does the locking. */
#ifndef PROTOFS_TREE_UPDATE_LOCK_SET_H
#define PROTOFS_TREE_UPDATE_LOCK_SET_H

#include <stddef.h>
#include <stdint.h>

#include "base/buf.h"
#include "base/slice.h"

/* Locks of different kinds never conflict. The values are stored. */
enum lock_kind : uint8_t {
	LOCK_KIND_RANGE,   /* fcntl(2): POSIX and OFD locks */
	LOCK_KIND_FLOCK,   /* flock(2) */
	LOCK_KIND_MAPPING, /* the right to map the file for writing */
	LOCK_KIND_NAME, /* flock(2) on a record in this directory. Its range is a hash of the name */
	LOCK_KINDS,
};

/* No program asks for a token. The processes of a mount share it, and it excludes other mounts. */
static inline bool lock_is_token(enum lock_kind kind)
{
	return kind == LOCK_KIND_MAPPING;
}

/* Ordered by strength. The values are stored. */
enum lock_mode : uint8_t { LOCK_MODE_NONE, LOCK_MODE_SHARED, LOCK_MODE_EXCLUSIVE };

constexpr uint64_t LOCK_END = INT64_MAX; /* the last byte of a lock that reaches to infinity */

constexpr int LOCK_ENCODED_SIZE = 30;
constexpr int LOCK_SET_GROWTH_MAX = 2; /* by one lock_set_apply(), which may split a lock */

struct file_lock {
	uint64_t owner;
	uint64_t first, last; /* inclusive */
	uint64_t handle;      /* of the open file through which it was taken; not encoded */
	uint32_t pid;         /* 0: unknown */
	enum lock_kind kind;
	enum lock_mode mode;
};

/* The PID of a lock on a whole file that a mount keeps between the locks of its processes. */
constexpr uint32_t LOCK_PID_KEPT = UINT32_MAX;

/* Oldest first. A zeroed set is empty. */
struct lock_set {
	struct file_lock *locks;
	size_t count, capacity;
};

void lock_set_done(struct lock_set *set);
[[nodiscard]] int lock_set_append(struct lock_set *set, const struct file_lock *lock);
[[nodiscard]] int lock_set_append_all(struct lock_set *set, const struct lock_set *more);
/* The oldest lock of another owner that excludes WANTED, or nullptr. */
const struct file_lock *lock_set_conflict(const struct lock_set *set,
					  const struct file_lock *wanted);
/* Whether a single lock of any owner excludes all that LOCK does. */
bool lock_set_covers(const struct lock_set *set, const struct file_lock *lock);
bool lock_set_covers_all(const struct lock_set *set, const struct lock_set *other);

/* Makes room for one lock_set_apply(). The capacity never shrinks. */
[[nodiscard]] int lock_set_reserve(struct lock_set *set);
/*
 * Gives the owner of WANTED its mode on its range, whatever it had there. Splits and merges that
 * owner's locks, and checks no conflict. Returns whether the set has changed.
 */
bool lock_set_apply(struct lock_set *set, const struct file_lock *wanted);
/* These remove the locks of an owner, or those taken through HANDLE, and return whether there was one. */
bool lock_set_drop_owner(struct lock_set *set, uint64_t owner);
bool lock_set_drop_handle(struct lock_set *set, uint64_t handle);

/*
 * Fills the empty RET with locks of OWNER that exclude what all of SET does. It omits each lock that
 * an older one covers, so any number of readers of one range count as one.
 */
[[nodiscard]] int lock_set_summarize(const struct lock_set *set, uint64_t owner,
				     struct lock_set *ret);

/* Each lock is {u64 owner, first, last; u32 pid; u8 kind, mode}. */
[[nodiscard]] int lock_set_encode(const struct lock_set *set, struct buf *out);
/* Appends to RET. -EBADMSG. */
[[nodiscard]] int lock_set_decode(struct slice in, struct lock_set *ret);

#endif
