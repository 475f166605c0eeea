/*
 * Properties: the settings that belong to the filesystem, and not to a machine. No I/O.
 *
 * Each value has a stamp, and where two copies meet the higher stamp wins. A change is stamped with
 * its time, but always above the value that it replaces, so a wrong clock cannot make it lose.
 */
#ifndef PROTOFS_STORE_CONFIG_PROPERTY_H
#define PROTOFS_STORE_CONFIG_PROPERTY_H

#include "base/model/layout.h"
#include "base/slice.h"
#include "store/config/option_table.h"

struct buf;
struct cloud_policy;

constexpr int PROPERTY_ABSENT = 0;
constexpr int PROPERTY_UNDATED = 1; /* the stamp of a value that yields to every change */
constexpr int PROPERTY_TEXT_MAX = 1024;

struct property {
	uint64_t stamp;                  /* one of the above, or milliseconds since 1970 */
	char value[OPTION_LINE_MAX + 1]; /* valid and canonical; "": the default */
};

struct property_set {
	struct property of[PROPERTY_COUNT];
};

const char *property_name(enum property_id id);
/* "" if the default is to have no value. That of durability depends on the store. */
const char *property_default(enum property_id id);
/* The VALUE of a duration, or else its default; 0 if it has neither, or is off. */
uint64_t property_ms(enum property_id id, const char *value);
/* Whether ID is a retention, STORED has a value for it, and VALUE is shorter. */
bool property_shortens(enum property_id id, const char *value, const struct property_set *stored);

/* Validates TEXT, and makes it the undated value of ID. -EINVAL. */
[[nodiscard]] int property_set_put(struct property_set *set, enum property_id id, const char *text,
				   struct reterr *err);

/* Records a change to the canonical VALUE, made at TIME_MS. */
void property_change(struct property *property, const char *value, uint64_t time_ms);
/* Takes each value of FROM that is no older. */
void property_set_merge(struct property_set *set, const struct property_set *from);
/* Takes each value of FROM that SET lacks. */
void property_set_fill(struct property_set *set, const struct property_set *from);
bool property_set_is_portable(const struct property_set *set);
/* Whether SET has claim=always. */
bool property_set_claims(const struct property_set *set);
/* Whether it has writers=any. */
bool property_set_is_shared(const struct property_set *set);
/* INITIAL applies unless SET has a layout. */
enum layout property_set_layout(const struct property_set *set, enum layout initial);
bool property_set_equal(const struct property_set *a, const struct property_set *b);
/* The undated values that a manifest's POLICY records. -EINVAL. */
[[nodiscard]] int property_set_of_policy(const struct cloud_policy *policy,
					 struct property_set *ret, struct reterr *err);

/*
 * A file copy carries the properties that suit any new store: not those of a cluster, a claim or a
 * provider. Appends a line "NAME=VALUE" for each of them that has a value. -ENOMEM; -EFBIG.
 */
[[nodiscard]] int property_set_print_copied(const struct property_set *set, struct buf *out);
/* Gives SET the values in such a TEXT that it lacks. Skips the names and values of later versions. */
void property_set_fill_copied(struct property_set *set, const char *text, uint64_t time_ms);

/* Appends a line "STAMP NAME=VALUE" for each value, and an empty line. -ENOMEM; -EFBIG. */
[[nodiscard]] int property_set_print(const struct property_set *set, struct buf *out);
/* Takes that text from IN. Skips the names and values of later versions. -EBADMSG. */
[[nodiscard]] int property_set_take(struct slice *in, struct property_set *ret);

#endif
