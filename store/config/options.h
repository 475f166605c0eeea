/*
 * Options of a mount. Each has one name, with which it is a flag (--flush-interval 500ms) and an
 * -o option (-o flush_interval=500ms); '-' and '_' are the same in both.
 */
#ifndef PROTOFS_STORE_CONFIG_OPTIONS_H
#define PROTOFS_STORE_CONFIG_OPTIONS_H

#include <stdint.h>
#include <sys/types.h>

#include "base/buf.h"
#include "base/reterr.h"
#include "store/config/option_table.h"
#include "store/config/settings.h"

struct options {
	bool read_only;
	bool noprotect;
	bool strict_root;
	bool fence_root;
	bool fence_programs;
	bool allow_other;
	enum option_answer private_views; /* only the owner may enter the views; unset: yes */
	bool idmap;
	bool force_owner; /* all files show UID and GID */
	bool auto_unmount;
	enum option_answer guard, restart; /* unset: yes for a mountpoint of fstab */
	bool same_machine;
	bool debug;
	unsigned long atime_flags; /* MS_RELATIME and what overrides it; 0 if none was given */
	bool remount;              /* as in mount(8): apply these options to the existing mount */
	bool follow, take_over, take_back;
	enum option_answer claim_given;
	bool claim; /* no option: this mount claims before it starts; see mount_claim_choose() */
	char *claim_from; /* owned; 16 hexadecimal digits, or nullptr */
	uint64_t claim_timeout_ms;
	bool new_store; /* no option: this command has created or cloned the store */
	bool makes_mountpoint, no_create, repair, reconfigure;
	struct option_owner uid, gid;
	uint64_t flush_interval_ms; /* 0 here and below: the engine's, or the mount's, default */
	uint64_t cache_size_max;
	uint64_t segment_size_max;
	uint64_t blob_size_max;
	uint64_t read_ahead_size;
	uint64_t read_size_max;
	uint64_t memory_size; /* of a mem: store */
	uint64_t receivers;
	uint64_t spin_us;
	uint64_t election_ms;
	uint64_t stop_timeout_ms; /* 0: a stop uploads nothing */
	enum option_answer portable;
	char *log_path; /* owned; nullptr: syslog */
	char *http;     /* owned; nullptr: no HTTP server */
	bool http_public;
	/* For a store that the mount creates; the strings are owned. */
	char *store; /* nullptr: in the state directory */
	bool encrypt;
	bool recommended; /* unused, as is PORTABLE */
	char *key_file, *compression, *layout;
	uint64_t block_size, node;
	struct settings settings; /* those of the machine and the filesystem */
	struct buf given;         /* the names of all options, each with its NUL */
	struct buf fuse;          /* for FUSE, comma-separated, NUL-terminated if not empty */
};

constexpr char OPTIONS_FORCED_PRIVILEGES[] =
	"force_owner cannot be combined with suid or dev, which would trust the owners that it shows";

void options_init(struct options *options);
void options_done(struct options *options);

/* VALUE is nullptr if none was given. -EINVAL unknown name or invalid value. */
[[nodiscard]] int options_set(struct options *options, const char *name, const char *value,
			      struct reterr *err);

/* How often the option NAME was given. */
unsigned options_count(const struct options *options, const char *name);

/* Parses a list such as "ro,flush_interval=500ms". A backslash escapes a comma. */
[[nodiscard]] int options_parse(struct options *options, const char *list, struct reterr *err);

/* Appends an option to those of FUSE, unchecked. VALUE may be nullptr. -ENOMEM, -EFBIG. */
[[nodiscard]] int options_add_fuse(struct options *options, const char *name, const char *value);

#endif
