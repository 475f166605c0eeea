/* Locates ~/.aws/credentials and ~/.aws/config, and merges a profile from both. */
#include "cloud/s3/profiles.h"
#include "base/os/home.h"

#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

const char *s3_variable(const char *name)
{
	const char *value = secure_getenv(name);
	return value && *value ? value : nullptr;
}

bool s3_switch(const char *name)
{
	const char *value = s3_variable(name);
	return value && strcmp(value, "1") == 0;
}

int s3_copy_setting(struct reterr *err, char *to, size_t size, const char *text, const char *what)
{
	size_t length = strlen(text);
	if (length >= size)
		return reterr_set(err, -EINVAL, "%s has more than %zu bytes", what, size - 1);
	memcpy(to, text, length + 1);
	return 0;
}

int s3_absolute_path(const char *path, char to[static S3_PATH_SIZE], struct reterr *err)
{
	char here[S3_PATH_SIZE] = "", room[PATH_MAX];

	path = home_expand(path, room);
	if (path[0] != '/' && !getcwd(here, sizeof(here)))
		return reterr_set(err, -EINVAL, "%s: %s", path, strerror(errno));
	int length = snprintf(to, S3_PATH_SIZE, "%s%s%s", here, here[0] ? "/" : "", path);
	if (length < 0 || length >= S3_PATH_SIZE)
		return reterr_set(err, -EINVAL, "%.200s: the path is too long", path);
	return 0;
}

bool s3_is_printable(const char *text)
{
	while (*text >= ' ' && *text <= '~')
		text++;
	return *text == '\0';
}

int s3_keys_check_pair(const struct s3_credentials *keys, const char *place, struct reterr *err)
{
	if (keys->secret[0])
		return 0;
	return reterr_set(err, -EACCES, "%s has an access key but no secret key", place);
}

/* Replaces $NAME and ${NAME} where NAME is set. False if the result is too long. */
static bool expand_variables(const char *from, char ret[static S3_PATH_SIZE])
{
	static const char word[] =
		"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789_";
	size_t used = 0;

	while (*from) {
		const char *value = nullptr;
		size_t taken = 1;
		if (*from == '$') {
			char name[S3_PATH_SIZE];
			const size_t brace = from[1] == '{',
				     length = strspn(from + 1 + brace, word);
			(void)snprintf(name, sizeof(name), "%.*s", (int)length, from + 1 + brace);
			if (!brace || from[2 + length] == '}')
				value = secure_getenv(name);
			taken += value ? length + 2 * brace : 0;
		}
		const size_t size = value ? strlen(value) : 1;
		if (size >= S3_PATH_SIZE - used)
			return false;
		memcpy(ret + used, value ? value : from, size);
		used += size;
		from += taken;
	}
	ret[used] = '\0';
	return true;
}

/* Expands VARIABLE as AWS's tools do, since a systemd unit has no shell. If empty, it names no file. */
static int find_file(const char *variable, const char *fallback, char ret[static S3_PATH_SIZE],
		     struct reterr *err)
{
	const char *from = secure_getenv(variable);
	char path[S3_PATH_SIZE];

	if (!expand_variables(from ? from : fallback, path))
		return reterr_set(err, -EINVAL, "%s: the path is too long", variable);
	if (path[0] == '~' && home_expand(path, (char[PATH_MAX]){}) == path)
		return 0; /* there is no such home */
	return path[0] ? s3_absolute_path(path, ret, err) : 0;
}

int s3_files_find(const char *private_file, struct s3_files *ret, struct reterr *err)
{
	*ret = (struct s3_files){.private = private_file && private_file[0]};
	if (ret->private)
		return s3_absolute_path(private_file, ret->paths[0], err);
	int r = find_file("AWS_SHARED_CREDENTIALS_FILE", "~/.aws/credentials", ret->paths[0], err);
	return r < 0 ? r : find_file("AWS_CONFIG_FILE", "~/.aws/config", ret->paths[1], err);
}

static int add_file(const char *path, enum s3_ini_kind kind, const char *name, bool have_keys,
		    struct s3_loaded_profile *loaded, struct reterr *err)
{
	struct s3_credentials *keys = nullptr;
	struct s3_profile profile = {};

	int r = s3_credentials_new(&keys);
	if (r < 0)
		return reterr_set(err, r, "%s", strerror(-r));
	/* The credentials file may name a [services] section of the config file. */
	memcpy(profile.services, loaded->profile.services, sizeof(profile.services));
	r = s3_ini_read(path, kind, name, keys, &profile, err);
	loaded->names_keys |= keys->key_id[0] || keys->secret[0];
	if (r == 0 && !have_keys && keys->key_id[0]) {
		loaded->keys = s3_credentials_ref(keys);
		loaded->source = (struct s3_source){.again = true, .kind = kind};
		(void)snprintf(loaded->source.path, sizeof(loaded->source.path), "%s", path);
		(void)snprintf(loaded->source.profile, sizeof(loaded->source.profile), "%s", name);
	}
	s3_credentials_unref(keys);
	/* With keys in hand the file is optional. But a malformed config may hide an endpoint. */
	if (r < 0 && r != -ENOMEM && have_keys && !(r == -EINVAL && kind == S3_INI_CONFIG))
		return 0;
	if (r == 0)
		s3_profile_merge(&loaded->profile, &profile);
	return r;
}

int s3_profile_load(const struct s3_files *files, const char *name, bool have_keys,
		    struct s3_loaded_profile *ret, struct reterr *err)
{
	const struct s3_profile *profile = &ret->profile;
	if (files->private)
		return add_file(files->paths[0], S3_INI_PRIVATE, name, false, ret, err);
	for (unsigned i = 0; i < ARRAY_SIZE(files->paths); i++) {
		int r = files->paths[i][0]
				? add_file(files->paths[i], i ? S3_INI_CONFIG : S3_INI_CREDENTIALS,
					   name, have_keys || ret->keys, ret, err)
				: 0;
		if (r < 0)
			return r;
	}
	/* A mistyped profile name must fail, or its endpoint would be silently ignored. */
	if (!profile->found && strcmp(name, "default") != 0)
		return reterr_set(
			err, -EACCES,
			"there is no profile \"%s\" in %s and %s (where it is [profile %s])", name,
			files->paths[0], files->paths[1], name);
	if (profile->services[0] && !profile->services_found)
		return reterr_set(err, -EINVAL,
				  "%s has no section [services %s], which profile \"%s\" refers to",
				  files->paths[1], profile->services, name);
	return 0;
}

int s3_source_read(const struct s3_source *source, struct reterr *err, struct s3_credentials **ret)
{
	struct s3_credentials *keys = nullptr;
	struct s3_profile profile = {};
	int r = s3_credentials_new(&keys);
	if (r < 0)
		return r;
	r = s3_ini_read(source->path, source->kind, source->profile, keys, &profile, err);
	if (r == 0 && !(keys->key_id[0] && keys->secret[0]))
		r = reterr_set(err, -EACCES, "%s no longer contains credentials", source->path);
	if (r < 0) {
		s3_credentials_unref(keys);
		return r;
	}
	*ret = keys;
	return 0;
}
