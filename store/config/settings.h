/*
 * A store's cloud settings. `init` and `clone` save them in cloud.conf, and mount options override
 * them. The file holds no secrets: credentials come from the environment, ~/.aws or a named file.
 *
 * A property may have a line, an option and a stored value. effective.h decides which applies.
 */
#ifndef PROTOFS_STORE_CONFIG_SETTINGS_H
#define PROTOFS_STORE_CONFIG_SETTINGS_H

#include <stddef.h>
#include <stdint.h>

#include "base/os/file_owner.h"
#include "base/reterr.h"
#include "base/slice.h"
#include "base/text/decimal.h"
#include "store/config/bucket_format.h"
#include "store/config/option_table.h"
#include "store/config/property_file.h"

struct buf;
struct cloud_policy;
struct s3_options;
struct s3_url;

#define SETTINGS_FILE "cloud.conf"

/* What `config set` has given a setting with TRAIT_LIVE since the mount. */
struct live_value {
	_Atomic bool changed;
	_Atomic uint64_t number;
};

constexpr size_t LIVE_VALUES_SIZE = OPTION_ROWS_MAX * sizeof(struct live_value);

/* 0 and nullptr mean "unset". */
struct settings {
	char *cloud; /* URL; owned, as are all strings */
	char *endpoint, *sts_endpoint;
	char *proxy, *proxy_bypass;
	char *region;
	char *profile;
	char *credentials; /* path of a file, absolute */
	char *ca_bundle;   /* the same */
	enum option_answer instance_role;
	enum option_answer virtual_host;
	enum option_answer download, upload;
	uint64_t transfers;
	uint64_t bandwidth, download_bandwidth; /* bytes a second */
	uint64_t disk_max;                      /* or enum option_limit */
	uint64_t cache_max, free_min;
	char *server_id;
	char *key_path; /* absolute; nullptr: KEY_FILE in the store */
	/* Not in cloud.conf. settings_load() and settings_resolve() read it from the store. */
	struct bucket_format format;
	struct file_owner user; /* likewise: the store's owner; for a new store, that of its source */
	struct block_memo *memo; /* optional and borrowed: all connections share it */
	char *relay;             /* from locate_relay(), as in struct cloud_options */
	bool relay_decodes;

	/* By the row in option_table. */
	bool given[OPTION_ROWS_MAX];  /* as an option, and not in cloud.conf */
	bool yields[OPTION_ROWS_MAX]; /* its line applies only if the environment has no say */
	enum option_doubt doubts[OPTION_ROWS_MAX];
	/* From settings_resolve(). In shared memory, so that a daemon's watcher sees the changes. */
	struct live_value *live;

	struct property_set lines;   /* the properties in cloud.conf, undated */
	struct property_set options; /* the properties among the options, stamped when given */
	struct property_file saved;  /* with the edits of cloud.conf applied */
};

void settings_done(struct settings *settings);

/* VALUE is nullptr if none was given. -EINVAL unknown name or invalid value; -ENOMEM. */
[[nodiscard]] int settings_set(struct settings *settings, const char *name, const char *value,
			       struct reterr *err);

/* For the "NAME=VALUE" of `config set`. Also refuses ambiguous units. An empty VALUE unsets. */
[[nodiscard]] int settings_assign(struct settings *settings, const char *assignment,
				  struct reterr *err);
/* The first setting of SCOPE that was given, or nullptr. */
const struct option_row *settings_first_given(const struct settings *settings,
					      enum option_scope scope);

/* -EINVAL one `config set` cannot make these CHANGES, to a store that is MOUNTED or not. */
[[nodiscard]] int settings_check_changes(const struct settings *changes, bool mounted,
					 struct reterr *err);
/* Makes the given values of CHANGES the live values of resolved SETTINGS. Others may be reading. */
void settings_change_live(const struct settings *settings, const struct settings *changes);
/* nullptr unless OPTION was changed so. */
const struct live_value *settings_live(const struct settings *settings,
				       const struct option_row *option);
uint64_t settings_bandwidth(const struct settings *settings);
uint64_t settings_download_bandwidth(const struct settings *settings);
bool settings_uploads(const struct settings *settings);
/*
 * For a step that must write to the bucket: -ERR_UPLOAD_OFF unless settings_uploads(). The advice names
 * STORE, which is nullptr if the pause is an option.
 */
[[nodiscard]] int settings_check_uploads(const struct settings *settings, const char *store,
					 struct reterr *err);
/* -EINVAL the upload is paused, and fsync at that LEVEL or the peers of a member depend on it. */
[[nodiscard]] int settings_check_pause(const struct settings *settings,
				       enum option_durability level, bool is_member,
				       struct reterr *err);

/* The value that OPTION has in a cloud.conf written from SETTINGS; "" if it has no line. Returns RET. */
const char *settings_line(const struct settings *settings, const struct option_row *option,
			  char ret[static OPTION_LINE_MAX + 1]);

/* Copies OVER's options, and each of its fields that is set. -ENOMEM. */
[[nodiscard]] int settings_override(struct settings *settings, const struct settings *over);

/*
 * Fills unset lines from POLICY, which is untrusted, for versions that read only cloud.conf. Drops an
 * option that would shorten its retention, with a warning. -EINVAL a value is out of range.
 */
[[nodiscard]] int settings_inherit(struct settings *settings, const struct cloud_policy *policy,
				   struct reterr *err);

/* Warns that VALUE is ignored, because the retention in STORED is longer. */
void settings_warn_of_retention(enum property_id id, const char *value,
				const struct property_set *stored);

bool settings_is_s3(const struct settings *settings);
/* The settings that select a profile, and the servers to contact. Borrows their strings. */
struct s3_options settings_route(const struct settings *settings);
/* The endpoint that the option or else the environment names, or nullptr. It may lie in ROOM. */
const char *settings_endpoint(const struct settings *settings, struct s3_url *room);
/*
 * For a STORE that its URL alone must find again. Fills endpoints, region, profile, proxy and CA bundle
 * from the environment as if they were options, and applies settings_default_disk_max().
 */
[[nodiscard]] int settings_pin(struct settings *settings, const char *store, struct reterr *err);
/* Fills the same from the environment, but as values that yield. Warns of one that cannot be saved. */
void settings_note_environment(struct settings *settings);
/* Unsets each value that yields, if a variable decides that setting now. */
void settings_yield(struct settings *settings);

/* Whether GIVEN has the URL of SAVED, and neither it nor the environment names another server or account. */
bool settings_mean_same_bucket(const struct settings *given, const struct settings *saved);
/* Copies from SAVED what is needed to reach the bucket, unless it was given. -ENOMEM. */
[[nodiscard]] int settings_fill_connection(struct settings *settings, const struct settings *saved);
/* For a new STORE that is made from a URL: lets disk_max default to auto. */
void settings_default_disk_max(struct settings *settings, const char *store);
/* disk_max if it is a size, else 0. */
uint64_t settings_disk_size(const struct settings *settings);
/* Whether uploaded data is evicted, above a size or when the disk is short. */
bool settings_evict(const struct settings *settings);

/* Whether a cloud.conf would have any line. */
bool settings_any(const struct settings *settings);

/* -EINVAL a setting needs a cloud, and there is none; or the bucket is of an unusable kind. */
[[nodiscard]] int settings_check(const struct settings *settings, struct reterr *err);

/* -EINVAL a setting conflicts with whether the store IS a cluster member. */
[[nodiscard]] int settings_check_member(const struct settings *settings, bool is,
					struct reterr *err);

/* Parses the contents of cloud.conf. -EINVAL, with the line in ERR; -ENOMEM. */
[[nodiscard]] int settings_parse(struct slice text, struct settings *ret, struct reterr *err);

/* Reads STORE's cloud.conf; a missing file sets nothing. Errors as settings_parse(). */
[[nodiscard]] int settings_load(const char *store, struct settings *ret, struct reterr *err);
/* Whether those settings can be read, and name the normalized URL. */
bool settings_name_url(const char *store, const char *url);
/* Whether cloud.conf exists and is not blank. Such a file without a URL disables the cloud. */
bool settings_exist(const char *store);
typedef int settings_uploaded_fn(const char *store, struct reterr *err); /* 1, 0 or -errno */
/*
 * Completes GIVEN from the saved settings of STORE (nullptr for mem:). -EINVAL the settings conflict,
 * or GIVEN changes the URL although the store HAS_UPLOADED to the old one.
 */
[[nodiscard]] int settings_resolve(const char *store, settings_uploaded_fn *has_uploaded,
				   struct settings *given, struct reterr *err);
/* Saves the URL and connection options of resolved SETTINGS, if the URL is new. */
[[nodiscard]] int settings_remember(const char *store, const struct settings *settings,
				    struct reterr *err);
/* Appends the text of cloud.conf. -ENOMEM; -EFBIG. */
[[nodiscard]] int settings_print(const struct settings *settings, struct buf *text);
/* Likewise, with only what a joining member inherits. */
[[nodiscard]] int settings_print_shared(const struct settings *settings, struct buf *text);
/* Replaces the file, durably. */
[[nodiscard]] int settings_save(const char *store, const struct settings *settings,
				struct reterr *err);
/* Likewise, but changes only the lines of what was given in the resolved SETTINGS. */
[[nodiscard]] int settings_edit(const char *store, const struct settings *settings,
				struct reterr *err);
/* For a new STORE with its cloud.conf: makes the options in SETTINGS properties of the filesystem. */
[[nodiscard]] int settings_save_properties(const char *store, const struct settings *settings,
					   struct reterr *err);

/* The <id> of the cache directory cloud_page_cache/server_<id>: server_id, or NODE printed into NUMBER. */
const char *settings_server_id(const struct settings *settings, uint32_t node,
			       char number[static DECIMAL_SIZE]);

#endif
