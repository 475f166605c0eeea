/* The table of settings. */
#include "store/config/option_table.h"

#include <ctype.h>
#include <errno.h>
#include <string.h>

#include "base/invariant.h"
#include "base/model/layout.h"
#include "cloud/cloud.h"
#include "engine/engine.h"
#include "store/config/cloud_url.h"
#include "store/config/options.h"

static int check_no_password(const struct option_row *option, const char *url, struct reterr *err)
{
	if (!cloud_url_has_password(url))
		return 0;
	if (strstr(url, "sig="))
		return reterr_set(
			err, -EINVAL,
			"option %s: the URL must not contain a SAS: put that into AZURE_STORAGE_SAS_TOKEN",
			option->name);
	return reterr_set(
		err, -EINVAL,
		"option %s: the URL must not contain a user name or password; credentials "
		"come from AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, ~/.aws, or "
		"credentials=FILE",
		option->name);
}

static int check_endpoint(const struct option_row *option, const char *url, struct reterr *err)
{
	int r = check_no_password(option, url, err);
	if (r < 0 || strncmp(url, "https://", 8) == 0 || strncmp(url, "http://", 7) == 0)
		return r;
	return reterr_set(err, -EINVAL,
			  "option %s: expected https://HOST[:PORT] or http://HOST[:PORT], not '%s'",
			  option->name, url);
}

static int check_proxy(const struct option_row *, const char *url, struct reterr *err)
{
	return s3_proxy_check(url, err);
}

static int check_claim(const struct option_row *option, const char *id, struct reterr *err)
{
	if (strlen(id) == 16 && strspn(id, "0123456789abcdef") == 16)
		return 0;
	return reterr_set(
		err, -EINVAL,
		"option %s: expected the 16 digits that `protofs owner` prints, not '%.100s'",
		option->name, id);
}

static int check_kms_key(const struct option_row *, const char *value, struct reterr *err)
{
	return s3_options_check_storage(&(struct s3_options){.sse_kms_key = value}, err);
}

static int check_class(const struct option_row *, const char *value, struct reterr *err)
{
	return s3_options_check_storage(&(struct s3_options){.storage_class = value}, err);
}

static int check_layout(const struct option_row *option, const char *value, struct reterr *err)
{
	if (layout_parse(value, &(enum layout){}) == 0)
		return 0;
	return reterr_set(err, -EINVAL, "%s must be records, standard or files, not '%.100s'",
			  option->name, value);
}

static int check_block_size(const struct option_row *option, const char *value, struct reterr *err)
{
	uint64_t size;

	/* The parser reports what is no size at all. */
	if (value_read(option->unit, value, option->min, option->max, &size, nullptr) < 0 ||
	    size % ENGINE_BLOCK_SIZE_MIN == 0)
		return 0;
	return reterr_set(err, -EINVAL, "the block size must be a multiple of 64K, not '%s'",
			  value);
}

static int check_disk_max(const struct option_row *option, const char *value, struct reterr *err)
{
	uint64_t size;

	/* store_cloud_check_sizes() applies the exact minimum, once the block size is known. */
	if (value_read(option->unit, value, 1, option->min - 1, &size, nullptr) < 0)
		return 0;
	return reterr_set(
		err, -EINVAL,
		"option disk_max: '%.100s' is out of range: the minimum is 320M with the default block size, and 16M with the smallest",
		value);
}

constexpr uint64_t KIB = 1024;
constexpr uint64_t MIB = KIB * KIB;
constexpr uint64_t GIB = MIB * KIB;
constexpr uint64_t DAY_MS = 86400000;

#define FILESYSTEM(id) .scope = SCOPE_FILESYSTEM, .property = (id)
#define MACHINE(name) .scope = SCOPE_MACHINE, .field = offsetof(struct settings, name)
#define CREATION(name) .scope = SCOPE_CREATION, .field = offsetof(struct options, name)
#define MOUNT(name) .scope = SCOPE_MOUNT, .field = offsetof(struct options, name)

#define FLAG .kind = OPTION_FLAG
#define ANSWER(word) .kind = OPTION_ANSWER, .argument = (word)
#define CHOICE(words) .kind = OPTION_CHOICE, .argument = (words)
#define TEXT(word) .kind = OPTION_TEXT, .argument = (word)
#define PATH(word) .kind = OPTION_PATH, .argument = (word)
#define RANGE(of, in, word, from, to)                                                              \
	.kind = (of), .unit = (in), .argument = (word), .min = (from), .max = (to)
#define NUMBER(in, word, from, to) RANGE(OPTION_NUMBER, in, word, from, to)
#define SIZE(from, to) NUMBER(VALUE_SIZE, "SIZE", from, to)
#define TIME(from, to) NUMBER(VALUE_TIME, "TIME", from, to)
#define AGE NUMBER(VALUE_AGE, "AGE", 1000, 3650 * DAY_MS)

#define VARIABLES(...) .variables = ((const char *const[]){__VA_ARGS__, nullptr})
#define HELP(heading, text) .section = SECTION_##heading, .help = (text)

/* clang-format off */
const struct option_row option_table[] = {
	{"durability", FILESYSTEM(PROPERTY_DURABILITY), CHOICE("local|quorum|cloud"),
	 .fallback = "local", .traits = TRAIT_MIRRORED,
	 HELP(UPLOAD, "What fsync waits for; a cluster defaults to quorum")},
	{"upload_interval", FILESYSTEM(PROPERTY_UPLOAD_INTERVAL), TIME(1, DAY_MS), .fallback = "5s",
	 .traits = TRAIT_MIRRORED | NEEDS_BUCKET,
	 HELP(UPLOAD, "Longest delay before new data is uploaded")},
	{"bucket_keep", FILESYSTEM(PROPERTY_BUCKET_KEEP), AGE, .fallback = "1d",
	 .traits = TRAIT_RETENTION | TRAIT_MIRRORED | TRAIT_MONTHS | NEEDS_BUCKET,
	 HELP(BUCKET, "How long the bucket keeps earlier states, for --at and clones")},
	{"snapshot_interval", FILESYSTEM(PROPERTY_SNAPSHOT_INTERVAL), AGE, .fallback = "none",
	 .traits = NEEDS_WRITER,
	 HELP(SNAPSHOTS, "Take a snapshot this often, and thin out older ones")},
	{"snapshot_keep", FILESYSTEM(PROPERTY_SNAPSHOT_KEEP), AGE, .fallback = "30d",
	 .traits = TRAIT_RETENTION | TRAIT_MONTHS,
	 HELP(SNAPSHOTS, "Delete the snapshots of snapshot_interval at this age")},
	{"run_handover", FILESYSTEM(PROPERTY_RUN_HANDOVER), ANSWER("yes|no"), .fallback = "yes",
	 .traits = NEEDS_CLUSTER,
	 HELP(FAILOVER, "Hand over if `protofs run` is missing or failing on the leader")},
	{"writers", FILESYSTEM(PROPERTY_WRITERS), CHOICE("leader|any"), .fallback = "leader",
	 .traits = TRAIT_STICKY | NEEDS_CLUSTER,
	 HELP(FAILOVER, "With any, every member of a cluster can write")},
	{"quota", FILESYSTEM(PROPERTY_QUOTA), SIZE(MIB, UINT64_MAX), .fallback = "none",
	 HELP(SPACE, "Limit on the data of files and atoms")},
	{"scrub_interval", FILESYSTEM(PROPERTY_SCRUB_INTERVAL),
	 NUMBER(VALUE_PERIOD, "AGE|off", 1000, 3650 * DAY_MS), .fallback = "30d",
	 .traits = TRAIT_MONTHS | NEEDS_WRITER,
	 HELP(SCRUB, "Verify the local disk in the background this often")},
	{"scrub_bucket", FILESYSTEM(PROPERTY_SCRUB_BUCKET), ANSWER("yes|no"), .fallback = "no",
	 .traits = NEEDS_WRITER,
	 HELP(SCRUB, "The background scrub also downloads and verifies the bucket")},
	{"portable", FILESYSTEM(PROPERTY_PORTABLE), ANSWER(nullptr),
	 .field = offsetof(struct options, portable), .fallback = "yes",
	 .traits = TRAIT_PERMANENT | TRAIT_RETIRED},
	{"sse", FILESYSTEM(PROPERTY_SSE), CHOICE("AES256|aws:kms|aws:kms:dsse"), .fallback = "none",
	 .traits = TRAIT_STICKY | TRAIT_MIRRORED | NEEDS_S3,
	 HELP(ENCRYPTION, "Server-side encryption, instead of the bucket's own setting")},
	{"sse_kms_key", FILESYSTEM(PROPERTY_SSE_KMS_KEY), TEXT("KEY"), .check = check_kms_key,
	 .fallback = "none", .traits = TRAIT_STICKY | TRAIT_MIRRORED | NEEDS_S3,
	 HELP(ENCRYPTION, "The id, ARN or alias of the KMS key; implies sse=aws:kms")},
	{"storage_class", FILESYSTEM(PROPERTY_STORAGE_CLASS), TEXT("CLASS"), .check = check_class,
	 .fallback = "none", .traits = TRAIT_STICKY | TRAIT_MIRRORED | NEEDS_S3,
	 HELP(BUCKET, "Storage class of full blocks instead of the bucket's, such as STANDARD_IA")},
	{"layout", FILESYSTEM(PROPERTY_LAYOUT), TEXT("standard|files|records"),
	 .field = offsetof(struct options, layout), .check = check_layout, .fallback = "standard",
	 .initial = "records",
	 .traits = TRAIT_PERMANENT,
	 HELP(RECORDS, "What the top directory reserves besides .protofs: all views (standard), nothing (files), or atoms (records)")},
	{"undo", FILESYSTEM(PROPERTY_UNDO), ANSWER("yes|no"), .fallback = "no", .initial = "yes",
	 .traits = NEEDS_WRITER,
	 HELP(SNAPSHOTS, "Keep a journal for `protofs undo`, and take a snapshot every five minutes. Both give way when space is short")},
	{"undo_keep", FILESYSTEM(PROPERTY_UNDO_KEEP), AGE, .fallback = "7d",
	 .traits = TRAIT_RETENTION | TRAIT_MONTHS,
	 HELP(SNAPSHOTS, "Delete undo snapshots at this age. The journal lasts a day, or this long if that is less")},
	{"changes_keep", FILESYSTEM(PROPERTY_CHANGES_KEEP),
	 NUMBER(VALUE_PERIOD, "AGE|off", 1000, 3650 * DAY_MS), .fallback = "off",
	 .traits = TRAIT_RETENTION | TRAIT_MONTHS | NEEDS_WRITER,
	 HELP(RECORDS, "Keep the changes of records this long, for `cat --all --follow`")},
	{"collect_atoms", FILESYSTEM(PROPERTY_COLLECT_ATOMS), ANSWER("yes|no"), .fallback = "no",
	 .traits = NEEDS_WRITER,
	 HELP(RECORDS, "Free replaced records, and all other unreachable atoms, without `gc --atoms`. It needs undo=yes")},
	{"claim", FILESYSTEM(PROPERTY_CLAIM), ANSWER(nullptr), .field = offsetof(struct options, claim_given),
	 .fallback = "no", .traits = TRAIT_PERMANENT | TRAIT_ALWAYS,
	 HELP(OWNERSHIP, "Wait until the previous machine has released the bucket, and release it at unmount. With always, every mount does, and the holder works offline")},

	{"cloud", MACHINE(cloud), .kind = OPTION_CLOUD, .argument = "URL", .check = check_no_password,
	 .fallback = "none", .traits = TRAIT_CONNECTS | TRAIT_LITERAL,
	 HELP(BUCKET, "The bucket: " BUCKET_URL_FORMS " or file:///DIR")},
	{"transfers", MACHINE(transfers), NUMBER(VALUE_COUNT, "N", 1, CLOUD_TRANSFERS_MAX),
	 .fallback = "none", .traits = NEEDS_BUCKET,
	 HELP(UPLOAD, "Fixed number of concurrent transfers, up to 64; otherwise it adapts to the link")},
	{"upload", MACHINE(upload), ANSWER("yes|no"), .fallback = "yes",
	 .traits = TRAIT_LIVE | NEEDS_BUCKET,
	 HELP(UPLOAD, "With no, pause the upload and keep new data on this disk")},
	{"bandwidth", MACHINE(bandwidth), NUMBER(VALUE_RATE, "RATE", KIB, UINT64_MAX),
	 .fallback = "none", .traits = TRAIT_LIVE | NEEDS_BUCKET,
	 HELP(UPLOAD, "Upload limit in bytes per second")},
	{"download_bandwidth", MACHINE(download_bandwidth), NUMBER(VALUE_RATE, "RATE", KIB, UINT64_MAX),
	 .fallback = "none", .traits = TRAIT_LIVE | NEEDS_BUCKET,
	 HELP(UPLOAD, "Download limit in bytes per second")},
	{"disk_max", MACHINE(disk_max),
	 RANGE(OPTION_LIMIT, VALUE_SIZE, "SIZE|auto|off", 16 * MIB, UINT64_MAX), .fallback = "off",
	 .check = check_disk_max, .traits = TRAIT_LIVE,
	 HELP(SPACE, "Evict uploaded data above this disk usage; a clone or a mount by URL starts with auto")},
	{"cache_max", MACHINE(cache_max), SIZE(MIB, UINT64_MAX),
	 .fallback = "none", .traits = NEEDS_BUCKET,
	 HELP(SPACE, "Fixed disk space for downloaded blocks; by default they also use what is free")},
	{"free_min", MACHINE(free_min), SIZE(MIB, UINT64_MAX), .fallback = "none",
	 .traits = NEEDS_BUCKET,
	 HELP(SPACE, "Disk space that disk_max=auto and the cache leave free for other programs")},
	{"download", MACHINE(download), ANSWER("yes|no"), .fallback = "yes",
	 .traits = NEEDS_BUCKET,
	 HELP(SPACE, "After a claim or take-over, make the bucket's data local in the background")},
	{"endpoint", MACHINE(endpoint), TEXT("URL"), .check = check_endpoint,
	 .fallback = "${AWS_ENDPOINT_URL:-AWS}", .traits = TRAIT_CONNECTS | NEEDS_S3,
	 HELP(BUCKET, "The bucket's server, which a profile or connection string may also name")},
	{"sts_endpoint", MACHINE(sts_endpoint), TEXT("URL"), .check = check_endpoint,
	 .fallback = "${AWS_ENDPOINT_URL_STS:-AWS}", .traits = TRAIT_CONNECTS | NEEDS_S3,
	 VARIABLES("AWS_ENDPOINT_URL_STS", "AWS_ENDPOINT_URL"),
	 HELP(CREDENTIALS, "The STS server, which the profile may also name")},
	{"proxy", MACHINE(proxy), TEXT("URL"), .check = check_proxy,
	 .fallback = "${https_proxy:-none}",
	 .traits = TRAIT_CONNECTS | NEEDS_S3,
	 VARIABLES("https_proxy", "HTTPS_PROXY", "http_proxy", "all_proxy", "ALL_PROXY"),
	 HELP(BUCKET, "The proxy for requests to the bucket and its token service")},
	{"proxy_bypass", MACHINE(proxy_bypass), TEXT("HOSTS"), .fallback = "${no_proxy:-none}",
	 .traits = TRAIT_CONNECTS | NEEDS_S3,
	 VARIABLES("no_proxy", "NO_PROXY"),
	 HELP(BUCKET, "Hosts to reach without the proxy")},
	{"region", MACHINE(region), TEXT("NAME"), .fallback = "${AWS_REGION:-us-east-1}",
	 .traits = TRAIT_CONNECTS | TRAIT_LITERAL | NEEDS_S3,
	 VARIABLES("AWS_REGION", "AWS_DEFAULT_REGION"),
	 HELP(BUCKET, "The bucket's region, which the profile may also name")},
	{"virtual_host", MACHINE(virtual_host), ANSWER(nullptr), .fallback = "no",
	 .traits = TRAIT_CONNECTS | NEEDS_S3,
	 HELP(BUCKET, "Force virtual-hosted URLs: BUCKET.HOST instead of HOST/BUCKET")},
	{"profile", MACHINE(profile), TEXT("NAME"), .fallback = "${AWS_PROFILE:-default}",
	 .traits = TRAIT_CONNECTS | TRAIT_LITERAL | NEEDS_S3,
	 VARIABLES("AWS_PROFILE", "AWS_DEFAULT_PROFILE", "AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE"),
	 HELP(CREDENTIALS, "Profile in ~/.aws")},
	{"credentials", MACHINE(credentials), PATH("FILE"), .fallback = "none",
	 .traits = TRAIT_CONNECTS | NEEDS_S3,
	 VARIABLES("PROTOFS_CREDENTIALS_FILE", "AWS_ACCESS_KEY_ID", "AWS_WEB_IDENTITY_TOKEN_FILE",
		   "AWS_SHARED_CREDENTIALS_FILE", "AZURE_STORAGE_CONNECTION_STRING", "AZURE_STORAGE_KEY",
		   "AZURE_STORAGE_ACCOUNT_KEY", "AZURE_STORAGE_SAS_TOKEN", "AZURE_CLIENT_ID",
		   "GOOGLE_APPLICATION_CREDENTIALS", "GOOGLE_OAUTH_ACCESS_TOKEN", "GS_ACCESS_KEY_ID"),
	 HELP(CREDENTIALS, "A file like ~/.aws/credentials, or with Azure's or Google's, readable by its owner only")},
	{"instance_role", MACHINE(instance_role), ANSWER(nullptr), .fallback = "no",
	 .traits = TRAIT_CONNECTS | NEEDS_S3,
	 HELP(CREDENTIALS, "Allow credentials from the metadata service of EC2, Azure or Google Cloud")},
	{"ca_bundle", MACHINE(ca_bundle), PATH("FILE"), .fallback = "${AWS_CA_BUNDLE:-system}",
	 .traits = TRAIT_CONNECTS | NEEDS_S3,
	 VARIABLES("AWS_CA_BUNDLE"),
	 HELP(BUCKET, "Certificates to trust")},
	{"key_path", MACHINE(key_path), PATH("FILE"), .fallback = "STORE/cloud.key",
	 .traits = TRAIT_UNSHARED | TRAIT_LITERAL | NEEDS_BUCKET,
	 HELP(ENCRYPTION, "Where to store the master key; for the passphrase, see --key-file")},
	{"server_id", MACHINE(server_id), RANGE(OPTION_ID, VALUE_COUNT, "ID", 1, UINT32_MAX),
	 .fallback = "NODE", .traits = TRAIT_UNSHARED | TRAIT_LITERAL | NEEDS_BUCKET,
	 HELP(SPACE, "Name of the cache directory, cloud_page_cache/server_ID")},

	{"encrypt", CREATION(encrypt), FLAG, .alias = "encryption",
	 HELP(ENCRYPTION, "Encrypt the bucket; asks for a passphrase unless --key-file is given")},
	{"compression", CREATION(compression), CHOICE("zstd|none"),
	 .fallback = "zstd", .traits = TRAIT_LITERAL,
	 HELP(ENCRYPTION, "Compress what is uploaded")},
	{"recommended", CREATION(recommended), FLAG, .traits = TRAIT_RETIRED},
	{"block_size", CREATION(block_size), SIZE(ENGINE_BLOCK_SIZE_MIN, ENGINE_BLOCK_SIZE_MAX),
	 .check = check_block_size, .fallback = "5M",
	 HELP(UPLOAD, "Size of a new filesystem's uploaded blocks: a multiple of 64K, up to 64M")},
	{"node", CREATION(node), NUMBER(VALUE_COUNT, "N", 1, UINT32_MAX), .fallback = "1",
	 HELP(ATOMS, "The number that a new store records in the roots that it publishes")},

	{"ro", MOUNT(read_only), FLAG, .alias = "read-only", .traits = TRAIT_REMOUNTS,
	 HELP(OTHER, "Mount read-only; nothing is written to the store")},
	{"store", MOUNT(store), PATH("DIR"), .fallback = "in ~/.local/state/protofs",
	 .traits = TRAIT_LITERAL,
	 HELP(OTHER, "With URL: keep the local store in DIR")},
	{"key_file", MOUNT(key_file), PATH("FILE"), .traits = TRAIT_LITERAL,
	 HELP(ENCRYPTION, "Read the bucket's passphrase or recovery key from FILE (-: standard input)")},
	{"flush_interval", MOUNT(flush_interval_ms), TIME(1, 3600000), .fallback = "1s",
	 HELP(UPLOAD, "Unsynced writes become durable after this time")},
	/* The default is within the 5 minutes of the unit and the compose files. */
	{"stop_timeout", MOUNT(stop_timeout_ms), NUMBER(VALUE_TIMEOUT, "TIME", 0, DAY_MS),
	 .fallback = "4min",
	 HELP(UPLOAD, "How long a clean stop may upload its backlog; 0: not at all")},
	{"noprotect", MOUNT(noprotect), FLAG,
	 HELP(ATOMS, "Allow removing segments that a retained root may need")},
	{"strict_root", MOUNT(strict_root), FLAG,
	 HELP(ATOMS, "Reject a root whose data is missing instead of deferring it")},
	{"fence_root", MOUNT(fence_root), FLAG,
	 HELP(ATOMS, "Only the process that holds space_root.lock may publish through .protofs/space/")},
	{"uid", MOUNT(uid), RANGE(OPTION_USER, VALUE_COUNT, "USER", 0, UINT32_MAX - 1),
	 .fallback = "you", .traits = TRAIT_LITERAL,
	 HELP(ATOMS, "Owner of the views in .protofs, not of ordinary files")},
	{"gid", MOUNT(gid), RANGE(OPTION_GROUP, VALUE_COUNT, "GROUP", 0, UINT32_MAX - 1),
	 .fallback = "yours", .traits = TRAIT_LITERAL,
	 HELP(ATOMS, "Group of the views in .protofs")},
	{"allow_other", MOUNT(allow_other), FLAG,
	 HELP(OTHER, "Allow access by other users, subject to file modes")},
	{"idmap", MOUNT(idmap), FLAG,
	 HELP(USERS, "With allow_other: allow id-mapped mounts, as for containers; needs Linux 6.12")},
	{"force_owner", MOUNT(force_owner), FLAG,
	 HELP(USERS, "Show all files as yours, or with -o force_owner=USER:GROUP as that user's")},
	{"private_views", MOUNT(private_views), ANSWER(nullptr), .fallback = "yes",
	 HELP(ATOMS, "With allow_other: close records and snapshots to other users; -o private_views=no opens them")},
	{"auto_unmount", MOUNT(auto_unmount), FLAG,
	 HELP(UNATTENDED, "Unmount automatically if the daemon dies")},
	{"restart", MOUNT(restart), ANSWER(nullptr), .fallback = "only in fstab",
	 HELP(UNATTENDED, "Mount again if the daemon dies")},
	{"guard", MOUNT(guard), ANSWER(nullptr), .fallback = "only in fstab",
	 HELP(UNATTENDED, "Block writes to the mountpoint while nothing is mounted")},
	{"mkdir", MOUNT(makes_mountpoint), FLAG,
	 HELP(UNATTENDED, "Create the mountpoint if it is missing")},
	{"no_create", MOUNT(no_create), FLAG,
	 HELP(UNATTENDED, "Fail rather than create a filesystem or a local store; for fstab")},
	{"repair", MOUNT(repair), FLAG,
	 HELP(UNATTENDED, "With URL and claim: repair a damaged store without loss, or replace a released one")},
	{"reconfigure", MOUNT(reconfigure), FLAG,
	 HELP(UNATTENDED, "With URL: forget the options of earlier mounts; stored properties stay")},
	{"size", MOUNT(memory_size), SIZE(MIB, UINT64_MAX), .fallback = "1G",
	 HELP(SPACE, "Capacity of a mem: store")},
	{"cache_size", MOUNT(cache_size_max), SIZE(MIB, UINT64_MAX), .fallback = "8M",
	 HELP(SPACE, "Memory for cached data; for the disk, see --cache-max")},
	{"segment_size", MOUNT(segment_size_max), SIZE(MIB, 64 * GIB), .fallback = "1G",
	 HELP(ATOMS, "Start a new segment at this size, at most 64G")},
	{"blob_max", MOUNT(blob_size_max), SIZE(1, UINT64_MAX), .fallback = "2G",
	 HELP(ATOMS, "Largest atom that .protofs/atoms/in accepts")},
	{"read_ahead", MOUNT(read_ahead_size), SIZE(4 * KIB, UINT32_MAX), .fallback = "8M",
	 HELP(FUSE, "Kernel readahead")},
	{"max_read", MOUNT(read_size_max), SIZE(4 * KIB, UINT32_MAX), .fallback = "1M",
	 HELP(FUSE, "Largest read request from the kernel")},
	{"receivers", MOUNT(receivers), NUMBER(VALUE_COUNT, "N", 1, 64), .fallback = "one per two CPUs",
	 HELP(FUSE, "FUSE worker threads")},
	{"spin", MOUNT(spin_us), NUMBER(VALUE_COUNT, "MICROSECONDS", 0, 1000), .fallback = "50",
	 HELP(FUSE, "How long a worker polls for the next request before it sleeps")},
	{"election_timeout", MOUNT(election_ms), TIME(1000, 60000), .fallback = "1500ms",
	 .traits = NEEDS_CLUSTER,
	 HELP(FAILOVER, "Fail over when the leader is silent for this long: 1s to 1m")},
	{"fence_programs", MOUNT(fence_programs), FLAG,
	 HELP(FAILOVER, "When a leader steps down, open files and working directories become stale")},
	{"follow", MOUNT(follow), FLAG,
	 HELP(OWNERSHIP, "Mount a clone as a read replica, which follows its bucket")},
	{"claim_timeout", MOUNT(claim_timeout_ms), NUMBER(VALUE_TIMEOUT, "TIME", 0, 365 * (uint64_t)DAY_MS),
	 .fallback = "365d",
	 HELP(OWNERSHIP, "How long claim may wait; 0: it tries once")},
	{"claim_from", MOUNT(claim_from), TEXT("ID"), .check = check_claim,
	 HELP(OWNERSHIP, "Take the bucket from a dead machine, whose ID `protofs owner` prints; what it has not uploaded is lost")},
	{"take_over", MOUNT(take_over), FLAG,
	 HELP(OWNERSHIP, "Become the writer without waiting; the previous machine turns read-only")},
	{"take_back", MOUNT(take_back), FLAG,
	 HELP(OWNERSHIP, "Reclaim a bucket that another store has taken over; never put this in fstab")},
	{"same_machine", MOUNT(same_machine), FLAG,
	 HELP(OWNERSHIP, "Accept changed hardware: this machine is not a clone; never put this in fstab")},
	{"log", MOUNT(log_path), PATH("FILE"), .traits = TRAIT_LITERAL,
	 HELP(LOGGING, "Log to FILE instead of syslog")},
	{"http", MOUNT(http), TEXT("HOST:PORT"), .fallback = "none",
	 HELP(LOGGING, "Serve a status page, /metrics and health checks, e.g. on 127.0.0.1:9100")},
	{"http_public", MOUNT(http_public), FLAG,
	 HELP(LOGGING, "Let other machines fetch /metrics and the health checks")},
	{"debug", MOUNT(debug), FLAG,
	 HELP(LOGGING, "Show every request; implies -f")},
	{},
};
/* clang-format on */

static_assert(sizeof(option_table) <= OPTION_ROWS_MAX * sizeof(*option_table),
	      "raise OPTION_ROWS_MAX");

static int fold(char c)
{
	return c == '-' ? '_' : tolower((unsigned char)c);
}

static bool is_name(const char *typed, const char *name)
{
	for (; *typed && fold(*typed) == fold(*name); typed++)
		name++;
	return !*typed && !*name;
}

const struct option_row *option_find(const char *name)
{
	for (const struct option_row *row = option_table; row->name; row++)
		if (is_name(name, row->name) || (row->alias && is_name(name, row->alias)))
			return row;
	return nullptr;
}

const struct option_row *option_of_property(enum property_id id)
{
	const struct option_row *row = option_table;

	for (; row->scope != SCOPE_FILESYSTEM || row->property != id; row++)
		invariant(row->name);
	return row;
}

const char *option_default(const struct option_row *option)
{
	return option->initial ? option->initial : option->fallback;
}

bool option_is_stored(const struct option_row *option)
{
	return option->scope == SCOPE_MACHINE || option->scope == SCOPE_FILESYSTEM;
}

bool option_has_line(const struct option_row *option)
{
	return option_is_stored(option) && !(option->traits & TRAIT_PERMANENT);
}

int option_refuse(const char *name, struct reterr *err)
{
	static const char *const places[] = {
		[SCOPE_MOUNT] =
			"belongs to one mount: give it as a mount option, with -o or in fstab",
		[SCOPE_CREATION] =
			"is fixed when a filesystem is created: give it to `protofs init`, or to the first mount of a URL",
		[SCOPE_MACHINE] =
			"belongs to this machine's cloud.conf, which a mount reads at its start: unmount, and run `protofs config set STORE`",
		[SCOPE_FILESYSTEM] =
			"belongs to the filesystem: change it with `protofs config set`",
	};
	const struct option_row *option = option_find(name);

	if (!option)
		return reterr_set(err, -EINVAL,
				  "unknown setting '%.100s'; `protofs config get` lists them",
				  name);
	return reterr_set(err, -EINVAL, "%s %s", name, places[option->scope]);
}
