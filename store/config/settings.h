/*
 * What a store is told about its cloud. `protofs init` and `protofs clone` take it as flags and the
 * store remembers it in its file cloud.conf; a mount's options count before what is remembered.
 * Never a secret: credentials come from the environment, ~/.aws, or a file that is only named here.
 */
#ifndef PROTOFS_STORE_CONFIG_SETTINGS_H
#define PROTOFS_STORE_CONFIG_SETTINGS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/attr.h"
#include "base/decimal.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "store/config/option_table.h"

struct buf;
struct cloud_policy;

#define SETTINGS_FILE "cloud.conf"

/* A zeroed one: nothing is set. 0 and NULL are "not set" everywhere. */
struct settings {
	char *cloud; /* URL; owned, as are all strings */
	char *endpoint;
	char *region;
	char *profile;
	char *credentials; /* path of a file, absolute */
	char *ca_bundle;   /* the same */
	enum option_answer virtual_host;
	enum option_durability durability;
	uint64_t upload_interval_ms;
	uint64_t transfers;
	uint64_t bandwidth; /* bytes a second */
	uint64_t bucket_keep_ms;
	uint64_t disk_max;
	uint64_t cache_max;
	char *server_id;
	/*
	 * The name of a time that came without its unit and was taken as milliseconds, which earlier
	 * releases did without a word. NULL: none did. Who makes a store refuses it, who mounts one warns.
	 */
	const char *unit_missing;
};

void settings_done(struct settings *settings);

/*
 * Sets NAME; VALUE is NULL if none was given. -EINVAL there is no such setting, or not with such a
 * value: ERR says which it takes. -ENOMEM.
 */
MUST_CHECK int settings_set(struct settings *settings, const char *name, const char *value,
			    struct reterr *err);

/* What OVER sets takes the place of what SETTINGS has. -ENOMEM. */
MUST_CHECK int settings_override(struct settings *settings, const struct settings *over);

/* What fsync waits for, with the default applied: "local", "quorum" or "cloud". */
const char *settings_durability(const struct settings *settings, bool is_member);

/* The settings that travel with the store, in its manifests. */
struct cloud_policy settings_policy(const struct settings *settings);
/* Fills those that are unset from POLICY, which is untrusted. -EINVAL a value is out of range. */
MUST_CHECK int settings_inherit(struct settings *settings, const struct cloud_policy *policy,
				struct reterr *err);

/* Whether anything is set. */
bool settings_any(const struct settings *settings);

/* Whether they go together. -EINVAL: ERR says what is missing. */
MUST_CHECK int settings_check(const struct settings *settings, struct reterr *err);

/* The same for a store that IS a member of a cluster, or is none. */
MUST_CHECK int settings_check_member(const struct settings *settings, bool is, struct reterr *err);

/* TEXT is the file's. -EINVAL it holds what is no setting: ERR names the line. -ENOMEM. */
MUST_CHECK int settings_parse(struct slice text, struct settings *ret, struct reterr *err);

/*
 * What the store in the directory STORE remembers. A store without the file has nothing set.
 * -EINVAL it holds what is no setting: ERR names the line.
 */
MUST_CHECK int settings_load(const char *store, struct settings *ret, struct reterr *err);
/* Whether the store has the file: one without a cloud in it says that there is none. */
bool settings_are_there(const char *store);
typedef bool settings_uploaded_fn(const char *store);
/*
 * What a mount of STORE works with: what it remembers, and before that GIVEN, which it replaces.
 * -EINVAL they do not go together, or GIVEN names another cloud than that to which the store has put
 * something: nothing would be where the store knows it to be. STORE is NULL for a mem: store.
 */
MUST_CHECK int settings_resolve(const char *store, settings_uploaded_fn *has_uploaded,
				struct settings *given, struct reterr *err);
/*
 * Lets a store remember the cloud of SETTINGS, which settings_resolve has let through, and how it is reached,
 * if it remembers none or another; else changes nothing.
 */
MUST_CHECK int settings_remember(const char *store, const struct settings *settings,
				 struct reterr *err);
/* Appends what the file is to hold: what settings_parse reads back. -ENOMEM; -EFBIG. */
MUST_CHECK int settings_print(const struct settings *settings, struct buf *text);
/* Replaces the file, durably. */
MUST_CHECK int settings_save(const char *store, const struct settings *settings,
			     struct reterr *err);

/* The <id> of the cache directory cloud_page_cache/server_<id>: server_id, or NODE printed into NUMBER. */
const char *settings_server_id(const struct settings *settings, uint32_t node,
			       char number[static DECIMAL_SIZE]);

#endif
