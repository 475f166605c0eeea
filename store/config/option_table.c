/* The table of options, and how each kind of value is parsed, copied and printed. */
#include "store/config/option_table.h"

#include <ctype.h>
#include <errno.h>
#include <grp.h>
#include <inttypes.h>
#include <pwd.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <strings.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/decimal.h"
#include "cloud/cloud.h"
#include "store/config/cloud_url.h"
#include "store/config/options.h"

#define KIB UINT64_C(1024)
#define MIB (KIB * KIB)
#define GIB (MIB * KIB)
#define DAY_MS UINT64_C(86400000)

#define MOUNT(name) offsetof(struct options, name)
#define CLOUD(name) offsetof(struct settings, name)

#define FLAG(name, field, help)                                                                    \
	{                                                                                          \
		name, OPTION_FLAG, 0, MOUNT(field), 0, 0, NULL, help                               \
	}

const struct option_row option_table[] = {
	FLAG("ro", read_only, "Mount read-only; nothing is written to the store"),
	{"flush_interval", OPTION_NUMBER, VALUE_TIME, MOUNT(flush_interval_ms), 1, 3600000, "TIME",
	 "Unsynced writes become durable after this time (default 1s)"},
	FLAG("noprotect", noprotect, "Allow removing segments that a retained root may need"),
	FLAG("strict_root", strict_root,
	     "Reject a root whose data is missing instead of deferring it"),
	FLAG("fence_root", fence_root,
	     "Only the process that holds space_root.lock may publish through space/"),
	{"uid", OPTION_USER, 0, MOUNT(uid), 0, UINT32_MAX - 1, "USER",
	 "Owner of space/, wal/, atoms/, roots/ and .ctl/, not of ordinary files (default: you)"},
	{"gid", OPTION_GROUP, 0, MOUNT(gid), 0, UINT32_MAX - 1, "GROUP",
	 "Group of space/, wal/, atoms/, roots/ and .ctl/"},
	FLAG("allow_other", allow_other, "Allow access by other users, subject to file modes"),
	FLAG("private_views", private_views,
	     "With allow_other: close space/, wal/, atoms/, roots/ and snap/ to other users"),
	{"snapshot_interval", OPTION_NUMBER, VALUE_AGE, MOUNT(snapshot_interval_ms), 1000,
	 3650 * DAY_MS, "AGE",
	 "Take a snapshot this often, and thin out older ones (default: never)"},
	{"snapshot_keep", OPTION_NUMBER, VALUE_AGE, MOUNT(snapshot_keep_ms), 1000, 3650 * DAY_MS,
	 "AGE", "Delete scheduled snapshots at this age (default 30d)"},
	{"scrub_interval", OPTION_NUMBER, VALUE_PERIOD, MOUNT(scrub_interval_ms), 1000,
	 3650 * DAY_MS, "AGE|off",
	 "Verify the local disk in the background this often (default 30d)"},
	{"scrub_bucket", OPTION_ANSWER, 0, MOUNT(scrub_bucket), 0, 0, "yes|no",
	 "That scrub also downloads and verifies the bucket (default no)"},
	{"quota", OPTION_NUMBER, VALUE_SIZE, MOUNT(quota), MIB, UINT64_MAX, "SIZE",
	 "Limit on the data of files and atoms (default: empty, for no limit)"},
	{"portable", OPTION_ANSWER, 0, MOUNT(portable), 0, 0, NULL, OPTION_PORTABLE_HELP},
	{"stop_timeout", OPTION_NUMBER, VALUE_TIMEOUT, MOUNT(stop_timeout_ms), 0, DAY_MS, "TIME",
	 "How long a clean stop may upload its backlog (default 4min; 0: not at all)"},
	FLAG("auto_unmount", auto_unmount, "Unmount automatically if the daemon dies"),
	{"restart", OPTION_ANSWER, 0, MOUNT(restart), 0, 0, NULL,
	 "Mount again if the daemon dies (default in fstab)"},
	{"guard", OPTION_ANSWER, 0, MOUNT(guard), 0, 0, NULL,
	 "Block writes to the mountpoint while nothing is mounted (default in fstab)"},
	{"size", OPTION_NUMBER, VALUE_SIZE, MOUNT(memory_size), MIB, UINT64_MAX, "SIZE",
	 "Capacity of a mem: store (default 1G)"},
	{"cache_size", OPTION_NUMBER, VALUE_SIZE, MOUNT(cache_size_max), MIB, UINT64_MAX, "SIZE",
	 "Memory for cached data; for the disk, see --cache-max (default 8M)"},
	{"segment_size", OPTION_NUMBER, VALUE_SIZE, MOUNT(segment_size_max), MIB, 64 * GIB, "SIZE",
	 "Start a new segment at this size (default 1G, at most 64G)"},
	{"blob_max", OPTION_NUMBER, VALUE_SIZE, MOUNT(blob_size_max), 1, UINT64_MAX, "SIZE",
	 "Largest atom that atoms/in accepts (default 2G)"},
	{"read_ahead", OPTION_NUMBER, VALUE_SIZE, MOUNT(read_ahead_size), 4 * KIB, UINT32_MAX,
	 "SIZE", "Kernel readahead (default 8M)"},
	{"max_read", OPTION_NUMBER, VALUE_SIZE, MOUNT(read_size_max), 4 * KIB, UINT32_MAX, "SIZE",
	 "Largest read request from the kernel (default 1M)"},
	{"receivers", OPTION_NUMBER, VALUE_COUNT, MOUNT(receivers), 1, 64, "N",
	 "FUSE worker threads (default: one per two CPUs)"},
	{"spin", OPTION_NUMBER, VALUE_COUNT, MOUNT(spin_us), 0, 1000, "MICROSECONDS",
	 "How long a worker polls for the next request before it sleeps (default 50)"},
	{"election_timeout", OPTION_NUMBER, VALUE_TIME, MOUNT(election_ms), 1000, 60000, "TIME",
	 "Fail over when the leader is silent for this long: 1s to 1m (default 1500ms)"},
	{"run_handover", OPTION_ANSWER, 0, MOUNT(run_handover), 0, 0, "yes|no",
	 "Hand over if `protofs run` is missing or failing on the leader (default yes)"},
	FLAG("fence_programs", fence_programs,
	     "When a leader steps down, open files and working directories become stale"),
	FLAG("follow", follow, "Mount a clone as a read replica, which follows its bucket"),
	FLAG("take_over", take_over, "Make a clone or copied store writable, fencing the original"),
	FLAG("take_back", take_back,
	     "Reclaim a bucket that another store has taken over; never put this in fstab"),
	FLAG("same_machine", same_machine,
	     "Accept changed hardware: this machine is not a clone; never put this in fstab"),
	FLAG("no_create", no_create,
	     "Fail rather than create a filesystem or a local store; for fstab"),
	{"log", OPTION_PATH, 0, MOUNT(log_path), 0, 0, "FILE", "Log to FILE instead of syslog"},
	{"http", OPTION_TEXT, 0, MOUNT(http), 0, 0, "HOST:PORT",
	 "Serve a status page, /metrics and health checks, e.g. on 127.0.0.1:9100"},
	FLAG("http_public", http_public, "Let other machines fetch /metrics and the health checks"),
	FLAG("debug", debug, "Show every request; implies -f"),

	{"cloud", OPTION_CLOUD, 0, CLOUD(cloud), 0, 0, "URL",
	 "The bucket: s3://BUCKET/PREFIX or file:///DIR"},
	{"durability", OPTION_DURABILITY, 0, CLOUD(durability), 0, 0, "local|quorum|cloud",
	 "What fsync waits for: local (default), quorum (default in a cluster), or cloud"},
	{"upload_interval", OPTION_NUMBER, VALUE_TIME, CLOUD(upload_interval_ms), 1, 86400000,
	 "TIME", "Longest delay before new data is uploaded (default 5s)"},
	{"transfers", OPTION_NUMBER, VALUE_COUNT, CLOUD(transfers), 1, CLOUD_TRANSFERS_MAX, "N",
	 "Concurrent transfers, up to 64 (default 8; 6 with encryption or compression)"},
	{"bandwidth", OPTION_NUMBER, VALUE_RATE, CLOUD(bandwidth), KIB, UINT64_MAX, "RATE",
	 "Upload limit in bytes per second (default: none)"},
	{"bucket_keep", OPTION_NUMBER, VALUE_AGE, CLOUD(bucket_keep_ms), 1000, 3650 * DAY_MS, "AGE",
	 "How long the bucket keeps earlier states, for --at and clones (default 1d)"},
	{"disk_max", OPTION_LIMIT, VALUE_SIZE, CLOUD(disk_max), 16 * MIB, UINT64_MAX, "SIZE",
	 "Evict uploaded data above this disk usage; or auto (default if created by URL), or off"},
	{"cache_max", OPTION_NUMBER, VALUE_SIZE, CLOUD(cache_max), MIB, UINT64_MAX, "SIZE",
	 "Disk space for downloaded blocks (default: a tenth of disk_max, else up to 500 MB)"},
	{"endpoint", OPTION_ENDPOINT, 0, CLOUD(endpoint), 0, 0, "URL",
	 "The S3 server (default: from AWS_ENDPOINT_URL or the profile, else AWS)"},
	{"sts_endpoint", OPTION_ENDPOINT, 0, CLOUD(sts_endpoint), 0, 0, "URL",
	 "The STS server (default: from AWS_ENDPOINT_URL_STS, AWS_ENDPOINT_URL or the profile, else AWS)"},
	{"region", OPTION_TEXT, 0, CLOUD(region), 0, 0, "NAME",
	 "The bucket's region (default: from AWS_REGION or the profile, else us-east-1)"},
	{"virtual_host", OPTION_ANSWER, 0, CLOUD(virtual_host), 0, 0, NULL,
	 "Use virtual-hosted URLs: BUCKET.HOST instead of HOST/BUCKET"},
	{"profile", OPTION_TEXT, 0, CLOUD(profile), 0, 0, "NAME",
	 "Profile in ~/.aws (default: AWS_PROFILE, else 'default')"},
	{"credentials", OPTION_PATH, 0, CLOUD(credentials), 0, 0, "FILE",
	 "A file like ~/.aws/credentials, readable by its owner only"},
	{"instance_role", OPTION_ANSWER, 0, CLOUD(instance_role), 0, 0, NULL,
	 "Allow credentials from EC2's instance metadata service"},
	{"sse", OPTION_TEXT, 0, CLOUD(sse), 0, 0, "KIND",
	 "Server-side encryption: AES256, aws:kms or aws:kms:dsse (default: the bucket's)"},
	{"sse_kms_key", OPTION_TEXT, 0, CLOUD(sse_kms_key), 0, 0, "KEY",
	 "The id, ARN or alias of the KMS key; implies sse=aws:kms"},
	{"storage_class", OPTION_TEXT, 0, CLOUD(storage_class), 0, 0, "CLASS",
	 "Storage class of full blocks, such as STANDARD_IA (default: the bucket's)"},
	{"ca_bundle", OPTION_PATH, 0, CLOUD(ca_bundle), 0, 0, "FILE",
	 "Certificates to trust (default: AWS_CA_BUNDLE, else the system's)"},
	{"key_path", OPTION_PATH, 0, CLOUD(key_path), 0, 0, "FILE",
	 "Where to store the master key; for the passphrase, see --key-file (default: STORE/cloud.key)"},
	{"server_id", OPTION_ID, VALUE_COUNT, CLOUD(server_id), 1, UINT32_MAX, "ID",
	 "Name of the cache directory, cloud_page_cache/server_ID (default: the node's number)"},
	{0},
};

const struct option_row option_table_extra[] = {
	{"store", OPTION_PATH, 0, MOUNT(store), 0, 0, "DIR", NULL},
	FLAG("read_only", read_only, NULL),
	FLAG("encrypt", encrypt, NULL),
	{"key_file", OPTION_PATH, 0, MOUNT(key_file), 0, 0, "FILE", NULL},
	{"compression", OPTION_TEXT, 0, MOUNT(compression), 0, 0, "zstd|none", NULL},
	{"layout", OPTION_TEXT, 0, MOUNT(layout), 0, 0, "standard|files", NULL},
	{0},
};

const struct option_row *option_table_cloud(void)
{
	const struct option_row *option = option_table;
	while (option->kind != OPTION_CLOUD)
		option++;
	return option;
}

static bool is_name(const char *typed, const char *name)
{
	for (; *typed && *name; typed++, name++)
		if ((*typed == '-' ? '_' : tolower((unsigned char)*typed)) != *name)
			return false;
	return !*typed && !*name;
}

const struct option_row *option_find(const struct option_row *first, const char *name)
{
	while (first->name && !is_name(name, first->name))
		first++;
	return first->name ? first : NULL;
}

static void *field_of(const struct option_row *option, void *record)
{
	return (char *)record + option->field;
}

/* ---- Texts ------------------------------------------------------------------------------------ */

/* Rejects a value that cloud.conf could not store verbatim. */
static int check_line(const struct option_row *option, const char *value, struct reterr *err)
{
	size_t length = strlen(value), printed = length;

	for (size_t i = 0; i < length; i++) {
		if ((unsigned char)value[i] < ' ' || value[i] == ';' || value[i] == 0x7f)
			return reterr_set(err, -EINVAL,
					  "option %s: control characters and ';' are not allowed",
					  option->name);
		printed += option->kind == OPTION_CLOUD && value[i] == '%' ? strlen("25") : 0;
	}
	if (strchr(value, '#') && strchr(value, '"') && strchr(value, '\''))
		return reterr_set(err, -EINVAL,
				  "option %s: the value cannot contain all of '\"', \"'\" and '#'",
				  option->name);
	if (printed > OPTION_LINE_MAX)
		return reterr_set(err, -EINVAL, "option %s: its value has more than %d bytes",
				  option->name, OPTION_LINE_MAX);
	if (value[0] == ' ' || value[length - 1] == ' ')
		return reterr_set(err, -EINVAL, "option %s: the value begins or ends with a space",
				  option->name);
	return 0;
}

static int check_url(const struct option_row *option, const char *url, struct reterr *err)
{
	if (cloud_url_has_password(url))
		return reterr_set(
			err, -EINVAL,
			"option %s: the URL must not contain a user name or password; credentials "
			"come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, ~/.aws, or "
			"credentials=FILE",
			option->name);
	if (option->kind == OPTION_ENDPOINT && strncmp(url, "https://", 8) != 0 &&
	    strncmp(url, "http://", 7) != 0)
		return reterr_set(
			err, -EINVAL,
			"option %s: expected https://HOST[:PORT] or http://HOST[:PORT], not '%s'",
			option->name, url);
	return 0;
}

/* Makes the path absolute, since the daemon changes its working directory. */
static int read_path(const struct option_row *option, const char *path, char **ret,
		     struct reterr *err)
{
	if (strncmp(path, "~/", 2) == 0 && access("~", F_OK) < 0)
		return reterr_set(err, -EINVAL,
				  "option %s: '~' is not expanded here: use an absolute path",
				  option->name);
	char *directory = path[0] == '/' ? strdup("") : realpath(".", NULL);
	int n = directory ? asprintf(ret, "%s%s%s", directory, *directory ? "/" : "", path) : -1;
	free(directory);
	return n < 0 ? reterr_set(err, -ENOMEM, "out of memory") : 0;
}

/* Refuses a mistake now, instead of storing it for the first upload to find. */
static int check_storage(const struct option_row *option, const char *value, struct reterr *err)
{
	const struct s3_options s3 = {
		.sse = strcmp(option->name, "sse") == 0 ? value : NULL,
		.sse_kms_key = strcmp(option->name, "sse_kms_key") == 0 ? value : NULL,
		.storage_class = strcmp(option->name, "storage_class") == 0 ? value : NULL,
	};
	return s3_options_check_storage(&s3, err);
}

/* The caller frees *RET. */
static int read_text(const struct option_row *option, const char *value, char **ret,
		     struct reterr *err)
{
	int r = option->kind == OPTION_CLOUD || option->kind == OPTION_ENDPOINT
			? check_url(option, value, err)
			: check_storage(option, value, err);

	if (r < 0)
		return r;
	if (option->kind == OPTION_CLOUD)
		return cloud_url_read(value, ret, err);
	if (option->kind == OPTION_PATH)
		return read_path(option, value, ret, err);
	*ret = strdup(value);
	return *ret ? 0 : reterr_set(err, -ENOMEM, "out of memory");
}

static int set_text(const struct option_row *option, char **text, const char *value,
		    struct reterr *err)
{
	char *copy;
	int r = read_text(option, value, &copy, err);

	if (r < 0)
		return r;
	if (option_find(option_table_cloud(), option->name))
		r = check_line(option, copy, err);
	if (r < 0) {
		free(copy);
		return r;
	}
	free(*text);
	*text = copy;
	return 0;
}

/* ---- All others ------------------------------------------------------------------------------- */

static int read_answer(const struct option_row *option, const char *value, bool *ret,
		       struct reterr *err)
{
	static const char *const answers[][2] = {
		{"no", "yes"}, {"false", "true"}, {"off", "on"}, {"0", "1"}};

	*ret = true;
	if (!value)
		return 0;
	for (size_t i = 0; i < 2 * ARRAY_SIZE(answers); i++) {
		*ret = i % 2;
		if (strcasecmp(value, answers[i / 2][i % 2]) == 0)
			return 0;
	}
	return reterr_set(err, -EINVAL, "option %s: expected yes or no, not '%.100s'", option->name,
			  value);
}

static const char *const durabilities[] = {
	[DURABILITY_LOCAL] = "local", [DURABILITY_QUORUM] = "quorum", [DURABILITY_CLOUD] = "cloud"};

enum option_durability option_durability_find(const char *name)
{
	for (size_t i = DURABILITY_LOCAL; i < ARRAY_SIZE(durabilities); i++)
		if (strcasecmp(name, durabilities[i]) == 0)
			return (enum option_durability)i;
	return DURABILITY_UNSET;
}

const char *option_durability_name(enum option_durability level)
{
	return durabilities[level];
}

static int set_durability(enum option_durability *durability, const char *name, struct reterr *err)
{
	const enum option_durability level = option_durability_find(name);

	if (level == DURABILITY_UNSET)
		return reterr_set(err, -EINVAL,
				  "durability must be local, quorum or cloud, not '%s'", name);
	*durability = level;
	return 0;
}

static int read_number(const struct option_row *option, const char *value, uint64_t *ret,
		       struct reterr *err)
{
	struct reterr cause = {0};
	int r = value_read(option->unit, value, option->min, option->max, ret, &cause);

	/* The flag --bucket abbreviates --bucket-keep. */
	if (r < 0 && strcmp(option->name, "bucket_keep") == 0 && strchr(value, '/'))
		return reterr_set(
			err, r,
			"option bucket_keep takes an age; to name the bucket, use --cloud URL");
	return r < 0 ? reterr_set(err, r, "option %s: %s", option->name, cause.text) : r;
}

static const char *const limits[] = {[LIMIT_OFF] = "off", [LIMIT_AUTO] = "auto"};

static int read_limit(const struct option_row *option, const char *value, uint64_t *ret,
		      struct reterr *err)
{
	struct reterr cause = {0};

	for (size_t i = LIMIT_OFF; i < ARRAY_SIZE(limits); i++) {
		if (strcasecmp(value, limits[i]) == 0) {
			*ret = i;
			return 0;
		}
	}
	int r = read_number(option, value, ret, &cause);
	return r < 0 ? reterr_set(err, r, "%.400s; it also takes auto and off", cause.text) : r;
}

/* Accepts a numeric id, or a user or group name. */
static int set_owner(const struct option_row *option, struct option_owner *owner, const char *value,
		     struct reterr *err)
{
	uint64_t id = UINT64_MAX;

	if (decimal_parse_digits(value, &id) < 0 && option->kind == OPTION_USER) {
		const struct passwd *user = getpwnam(value);
		id = user ? user->pw_uid : id;
	} else if (decimal_parse_digits(value, &id) < 0) {
		const struct group *group = getgrnam(value);
		id = group ? group->gr_gid : id;
	}
	if (id > option->max)
		return reterr_set(err, -EINVAL, "option %s: there is no %s '%.100s'", option->name,
				  option->kind == OPTION_USER ? "user" : "group", value);
	*owner = (struct option_owner){.set = true, .id = (uid_t)id};
	return 0;
}

/* A number is stored in its canonical form, so that "07" and "7" name the same thing. */
static int set_id(const struct option_row *option, char **id, const char *value, struct reterr *err)
{
	enum { ID_MAX = 64 };
	char canonical[DECIMAL_SIZE];
	uint64_t number;

	if (value[strspn(value, "0123456789")] == '\0') {
		int r = read_number(option, value, &number, err);
		return r < 0 ? r : set_text(option, id, decimal_format(number, canonical), err);
	}
	for (size_t i = 0; value[i]; i++)
		if (i == ID_MAX || !(isalnum((unsigned char)value[i]) || strchr("._-", value[i])))
			return reterr_set(
				err, -EINVAL,
				"option %s: expected at most %d letters, digits, '.', '_' and '-', not '%.100s'",
				option->name, ID_MAX, value);
	return set_text(option, id, value, err);
}

int option_set(const struct option_row *option, void *record, const char *value, struct reterr *err)
{
	void *field = field_of(option, record);
	bool answer = false;
	int r;

	if (option->argument && (!value || !*value))
		return reterr_set(err, -EINVAL, "option %s needs a value: %s=%s", option->name,
				  option->name, option->argument);
	switch (option->kind) {
	case OPTION_FLAG:
		r = read_answer(option, value, &answer, err);
		*(bool *)field = r == 0 ? answer : *(bool *)field;
		return r;
	case OPTION_ANSWER:
		r = read_answer(option, value, &answer, err);
		if (r == 0)
			*(enum option_answer *)field = answer ? OPTION_YES : OPTION_NO;
		return r;
	case OPTION_NUMBER:
		return read_number(option, value, field, err);
	case OPTION_LIMIT:
		return read_limit(option, value, field, err);
	case OPTION_USER:
	case OPTION_GROUP:
		return set_owner(option, field, value, err);
	case OPTION_DURABILITY:
		return set_durability(field, value, err);
	case OPTION_ID:
		return set_id(option, field, value, err);
	case OPTION_TEXT:
	case OPTION_PATH:
	case OPTION_CLOUD:
	case OPTION_ENDPOINT:
		break;
	}
	return set_text(option, field, value, err);
}

/* ---- Cloud settings, which are persistent ---------------------------------------------------- */

/* A field of struct settings. */
union value {
	char *text;
	uint64_t number;
	enum option_answer answer;
	enum option_durability durability;
};

static bool is_text(const struct option_row *option)
{
	return option->kind == OPTION_TEXT || option->kind == OPTION_ID ||
	       option->kind == OPTION_PATH || option->kind == OPTION_CLOUD ||
	       option->kind == OPTION_ENDPOINT;
}

static size_t size_of(const struct option_row *option)
{
	return option->kind == OPTION_ANSWER       ? sizeof(enum option_answer)
	       : option->kind == OPTION_DURABILITY ? sizeof(enum option_durability)
	       : is_text(option)                   ? sizeof(char *)
						   : sizeof(uint64_t);
}

static union value value_of(const struct option_row *option, const struct settings *settings)
{
	union value value = {.number = 0};
	memcpy(&value, (const char *)settings + option->field, size_of(option));
	return value;
}

bool option_is_set(const struct option_row *option, const struct settings *settings)
{
	return value_of(option, settings).number != 0;
}

/* `off`, `auto` or NULL. */
static const char *word_of(const struct option_row *option, union value value)
{
	return option->kind == OPTION_LIMIT && value.number <= LIMIT_AUTO ? limits[value.number]
									  : NULL;
}

bool option_is_word(const struct option_row *option, const struct settings *settings)
{
	return word_of(option, value_of(option, settings)) != NULL;
}

int option_copy(const struct option_row *option, struct settings *to, const struct settings *from)
{
	union value value = value_of(option, from);

	if (is_text(option) && value.text) {
		value.text = strdup(value.text);
		if (!value.text)
			return -ENOMEM;
	}
	option_clear(option, to);
	memcpy(field_of(option, to), &value, size_of(option));
	return 0;
}

void option_clear(const struct option_row *option, struct settings *settings)
{
	if (is_text(option))
		free(value_of(option, settings).text);
	memset(field_of(option, settings), 0, size_of(option));
}

static void show(const struct option_row *option, union value value,
		 char ret[static OPTION_LINE_MAX + 1])
{
	char number[VALUE_TEXT_SIZE];
	const char *text;

	if (is_text(option))
		text = strcmp(option->name, "sse") == 0 ? s3_sse_find(value.text) : value.text;
	else if (option->kind == OPTION_ANSWER)
		text = value.answer == OPTION_YES ? "yes" : "no";
	else if (option->kind == OPTION_DURABILITY)
		text = durabilities[value.durability];
	else if (word_of(option, value))
		text = word_of(option, value);
	else
		text = value_print(option->unit, value.number, number);
	(void)snprintf(ret, OPTION_LINE_MAX + 1, "%s", text);
}

void option_show(const struct option_row *option, const struct settings *settings,
		 char ret[static OPTION_LINE_MAX + 1])
{
	show(option, value_of(option, settings), ret);
}

int option_normalize(const struct option_row *option, const char *value,
		     char ret[static OPTION_LINE_MAX + 1], struct reterr *err)
{
	struct option_row alone = *option;
	union value parsed = {.number = 0};

	alone.field = 0;
	int r = option_set(&alone, &parsed, value, err);
	if (r < 0)
		return r;
	show(option, parsed, ret);
	if (is_text(option))
		free(parsed.text);
	return 0;
}

/* Quotes a value that contains a quote or a comment character. */
static int print_text(const struct option_row *option, const char *text, struct buf *out)
{
	const char *quote = strchr(text, '"') ? "'" : strpbrk(text, "#'") ? "\"" : "";

	int r = buf_append_text(out, quote);
	if (r == 0)
		r = option->kind == OPTION_CLOUD ? cloud_url_print(text, out)
						 : buf_append_text(out, text);
	return r < 0 ? r : buf_append_text(out, quote);
}

int option_print(const struct option_row *option, const struct settings *settings, struct buf *out)
{
	const union value value = value_of(option, settings);

	if (is_text(option))
		return print_text(option, value.text, out);
	if (option->kind == OPTION_ANSWER)
		return buf_append_text(out, value.answer == OPTION_YES ? "yes" : "no");
	if (option->kind == OPTION_DURABILITY)
		return buf_append_text(out, durabilities[value.durability]);
	if (word_of(option, value))
		return buf_append_text(out, word_of(option, value));
	return buf_printf(out, "%" PRIu64 "%s", value.number,
			  option->unit == VALUE_TIME || option->unit == VALUE_AGE ? "ms" : "");
}
