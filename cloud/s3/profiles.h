/* Finds AWS's configuration files, and merges what they say about one profile. */
#ifndef PROTOFS_CLOUD_S3_PROFILES_H
#define PROTOFS_CLOUD_S3_PROFILES_H

#include "cloud/s3/credentials.h"

/* Where the keys came from, so that they can be read again. */
struct s3_source {
	bool again; /* false: the environment, which does not change */
	enum s3_ini_kind kind;
	char path[S3_PATH_SIZE];
	char profile[S3_PROFILE_SIZE];
};

struct s3_files {
	bool private;                /* the one file that an option names */
	char paths[2][S3_PATH_SIZE]; /* else credentials and config; absolute; "" none */
};

struct s3_loaded_profile {
	struct s3_profile profile;   /* the first file's value wins */
	struct s3_credentials *keys; /* of the first file with a key id, or nullptr; owned */
	struct s3_source source;     /* of KEYS */
	bool names_keys;             /* a file has a key id or a secret */
};

/* PRIVATE_FILE may be nullptr or empty. -EINVAL. */
[[nodiscard]] int s3_files_find(const char *private_file, struct s3_files *ret, struct reterr *err);

/*
 * Reads profile NAME into RET, which is zeroed; the caller releases its keys, also after an error.
 * With HAVE_KEYS, the files are optional and their keys are ignored. -EACCES; -EINVAL; -ENOMEM.
 */
[[nodiscard]] int s3_profile_load(const struct s3_files *files, const char *name, bool have_keys,
				  struct s3_loaded_profile *ret, struct reterr *err);

/* Reloads the keys. -EACCES, -EINVAL, -ENOMEM. */
[[nodiscard]] int s3_source_read(const struct s3_source *source, struct reterr *err,
				 struct s3_credentials **ret);

/* -EACCES: PLACE has a key id without its secret. */
[[nodiscard]] int s3_keys_check_pair(const struct s3_credentials *keys, const char *place,
				     struct reterr *err);

/* An environment variable; nullptr if it is unset or empty. */
const char *s3_variable(const char *name);
/* Whether an environment variable is 1. */
bool s3_switch(const char *name);
/* Copies TEXT, or returns -EINVAL with a message that WHAT is too long. */
[[nodiscard]] int s3_copy_setting(struct reterr *err, char *to, size_t size, const char *text,
				  const char *what);
/* The daemon changes its directory, so a file that is read later needs an absolute path. -EINVAL. */
[[nodiscard]] int s3_absolute_path(const char *path, char to[static S3_PATH_SIZE],
				   struct reterr *err);
/* Whether TEXT is printable ASCII, and so safe in a header and in a log. */
bool s3_is_printable(const char *text);

#endif
