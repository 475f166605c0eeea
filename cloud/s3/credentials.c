/* Reads keys and profile settings from AWS credentials and config files. */
#include "cloud/s3/credentials.h"

#include <errno.h>
#include <fcntl.h>
#include <stdint.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "cloud/s3/ini.h"
#include "cloud/s3/secret.h"

/* ---- Credentials ---- */

int s3_credentials_new(struct s3_credentials **ret)
{
	struct s3_credentials *credentials = s3_secret_alloc(sizeof(*credentials));
	if (!credentials)
		return -ENOMEM;
	atomic_init(&credentials->refs, 1);
	*ret = credentials;
	return 0;
}

struct s3_credentials *s3_credentials_ref(struct s3_credentials *credentials)
{
	(void)atomic_fetch_add(&credentials->refs, 1);
	return credentials;
}

void s3_credentials_unref(struct s3_credentials *credentials)
{
	if (credentials && atomic_fetch_sub(&credentials->refs, 1) == 1)
		s3_secret_free(credentials, sizeof(*credentials));
}

bool s3_credentials_equal(const struct s3_credentials *a, const struct s3_credentials *b)
{
	return strcmp(a->key_id, b->key_id) == 0 && strcmp(a->secret, b->secret) == 0 &&
	       strcmp(a->token, b->token) == 0;
}

/* ---- Parsing ---- */

#define FIELD(member) offsetof(struct s3_profile, member), sizeof(((struct s3_profile *)0)->member)

/* The texts of a profile. Those without a name are not plain properties. */
static const struct {
	const char *name;
	size_t offset, size;
} fields[] = {
	{"region", FIELD(region)},
	{"endpoint_url", FIELD(endpoint)},
	{"services", FIELD(services)},
	{"ca_bundle", FIELD(ca_bundle)},
	{"use_fips_endpoint", FIELD(fips)},
	{"use_dualstack_endpoint", FIELD(dual_stack)},
	{"ignore_configured_endpoint_urls", FIELD(ignore_endpoints)},
	{"role_arn", FIELD(role.arn)},
	{"role_session_name", FIELD(role.session)},
	{"external_id", FIELD(role.external_id)},
	{"duration_seconds", FIELD(role.duration)},
	{"source_profile", FIELD(source_profile)},
	{"credential_source", FIELD(credential_source)},
	{"web_identity_token_file", FIELD(token_file)},
	{"ec2_metadata_service_endpoint", FIELD(metadata_endpoint)},
	{"ec2_metadata_service_endpoint_mode", FIELD(metadata_mode)},
	{NULL, FIELD(command)},
	{NULL, FIELD(s3_endpoint)},
	{NULL, FIELD(sts_endpoint)},
	{NULL, FIELD(sign_on)},
};

void s3_profile_merge(struct s3_profile *sum, const struct s3_profile *profile)
{
	for (size_t i = 0; i < ARRAY_SIZE(fields); i++) {
		char *to = (char *)sum + fields[i].offset;
		if (!to[0])
			memcpy(to, (const char *)profile + fields[i].offset, fields[i].size);
	}
	sum->found |= profile->found;
	sum->virtual_host |= profile->virtual_host;
	sum->services_found |= profile->services_found;
	sum->mfa |= profile->mfa;
	sum->sign_on_role |= profile->sign_on_role;
}

struct parse {
	struct s3_credentials *credentials;
	struct s3_profile *profile;
};

static bool is_ours(const struct s3_ini *ini, enum s3_ini_kind kind, const char *name)
{
	const bool bare = s3_ini_in(ini, "", name), prefixed = s3_ini_in(ini, "profile", name);
	switch (kind) {
	case S3_INI_CREDENTIALS:
		return bare;
	case S3_INI_CONFIG:
		return prefixed || (bare && strcmp(name, "default") == 0);
	case S3_INI_PRIVATE:
		return bare || prefixed || ini->section.size == 0;
	}
	return false;
}

/* -EINVAL: it does not fit. */
static int copy_value(struct slice value, char *to, size_t size)
{
	if (value.size >= size)
		return -EINVAL;
	memcpy(to, value.data, value.size);
	to[value.size] = '\0';
	return 0;
}

/* Takes a property nested under "s3 =". */
static int take_nested(struct s3_profile *profile, const struct s3_ini_property *property)
{
	if (s3_ini_is(property->name, "addressing_style"))
		profile->virtual_host = s3_ini_is(property->value, "virtual");
	else if (s3_ini_is(property->name, "use_dualstack_endpoint"))
		return copy_value(property->value, profile->dual_stack,
				  sizeof(profile->dual_stack));
	else if (s3_ini_is(property->name, "endpoint_url"))
		return copy_value(property->value, profile->s3_endpoint,
				  sizeof(profile->s3_endpoint));
	return 0;
}

static void take_sign_on(struct s3_profile *profile, struct slice name)
{
	static const struct {
		const char *name;
		bool role;
	} settings[] = {
		{"sso_account_id", true}, {"sso_role_name", true},  {"login_session", true},
		{"sso_session", false},   {"sso_start_url", false},
	};
	for (size_t i = 0; i < ARRAY_SIZE(settings); i++) {
		if (!s3_ini_is(name, settings[i].name))
			continue;
		profile->sign_on_role |= settings[i].role;
		if (!profile->sign_on[0])
			(void)snprintf(profile->sign_on, sizeof(profile->sign_on), "%s",
				       settings[i].name);
	}
}

static int take_value(struct parse *parse, const struct s3_ini_property *property)
{
	struct s3_credentials *credentials = parse->credentials;
	struct s3_profile *profile = parse->profile;
	const struct {
		const char *name;
		char *to;
		size_t size;
	} values[] = {
		{"aws_access_key_id", credentials->key_id, sizeof(credentials->key_id)},
		{"aws_secret_access_key", credentials->secret, sizeof(credentials->secret)},
		{"aws_session_token", credentials->token, sizeof(credentials->token)},
	};
	if (property->parent.size > 0)
		return s3_ini_is(property->parent, "s3") ? take_nested(profile, property) : 0;
	if (property->value.size > 0) {
		take_sign_on(profile, property->name);
		profile->mfa |= s3_ini_is(property->name, "mfa_serial");
	}
	if (s3_ini_is(property->name, "credential_process"))
		return copy_value(property->raw, profile->command, sizeof(profile->command));
	for (size_t i = 0; i < ARRAY_SIZE(fields); i++) {
		if (fields[i].name && s3_ini_is(property->name, fields[i].name))
			return copy_value(property->value, (char *)profile + fields[i].offset,
					  fields[i].size);
	}
	for (size_t i = 0; i < ARRAY_SIZE(values); i++) {
		if (s3_ini_is(property->name, values[i].name))
			return copy_value(property->value, values[i].to, values[i].size);
	}
	return 0;
}

static int take_service(struct s3_profile *profile, const struct s3_ini_property *property)
{
	if (s3_ini_is(property->parent, "sts") && s3_ini_is(property->name, "endpoint_url"))
		return copy_value(property->value, profile->sts_endpoint,
				  sizeof(profile->sts_endpoint));
	return s3_ini_is(property->parent, "s3") ? take_nested(profile, property) : 0;
}

/* Reads the [services NAME] section that the profile refers to. Its endpoint has priority. */
static int take_services(struct slice text, struct s3_profile *profile, unsigned *ret_line)
{
	struct s3_ini ini = {.rest = text};
	struct s3_ini_property property;
	int r;
	while ((r = s3_ini_next(&ini, &property)) != 0) {
		if (!s3_ini_in(&ini, "services", profile->services))
			continue;
		profile->services_found = true;
		if (r > 0 && take_service(profile, &property) < 0) {
			*ret_line = ini.line;
			return -EINVAL;
		}
	}
	return 0;
}

int s3_ini_parse(struct slice text, enum s3_ini_kind kind, const char *name,
		 struct s3_credentials *credentials, struct s3_profile *ret, unsigned *ret_line)
{
	struct parse parse = {.credentials = credentials, .profile = ret};
	struct s3_ini ini = {.rest = text};
	struct s3_ini_property property;
	unsigned bad_line = 0;
	int r;
	while ((r = s3_ini_next(&ini, &property)) != 0) {
		/* Files shared with other tools may contain syntax that only those understand. */
		if (r < 0 && kind != S3_INI_PRIVATE)
			continue;
		if (r > 0 && is_ours(&ini, kind, name)) {
			ret->found = true;
			r = take_value(&parse, &property);
		}
		if (r < 0 && bad_line == 0)
			bad_line = ini.line;
	}
	*ret_line = bad_line;
	if (bad_line > 0)
		return -EINVAL;
	return ret->services[0] ? take_services(text, ret, ret_line) : 0;
}

/* ---- Reading ---- */

/* Read access leaks the keys, and write access lets another user redirect uploads. */
static int check_private(int fd, const char *path, struct reterr *err)
{
	struct stat st;
	if (fstat(fd, &st) < 0)
		return reterr_set(err, -EACCES, "cannot look at %s: %s", path, strerror(errno));
	if (!S_ISREG(st.st_mode))
		return reterr_set(err, -EACCES, "%s is no file", path);
	if (st.st_uid != geteuid() && st.st_uid != 0)
		return reterr_set(
			err, -EACCES,
			"%s belongs to user %u, not to the one that runs protofs: chown it", path,
			(unsigned)st.st_uid);
	if (st.st_mode & (S_IRWXG | S_IRWXO))
		return reterr_set(err, -EACCES, "%s has mode %04o and holds secrets: chmod 600 %s",
				  path, (unsigned)st.st_mode & 07777, path);
	return 0;
}

static int read_all(int fd, const char *path, uint8_t *to, size_t size_max, size_t *ret,
		    struct reterr *err)
{
	size_t size = 0;
	while (size <= size_max) {
		ssize_t got = read(fd, to + size, size_max + 1 - size);
		if (got < 0 && errno == EINTR)
			continue;
		if (got < 0)
			return reterr_set(err, -EACCES, "cannot read %s: %s", path,
					  strerror(errno));
		if (got == 0) {
			*ret = size;
			return 0;
		}
		size += (size_t)got;
	}
	return reterr_set(err, -EINVAL, "%s has more than %zu bytes", path, size_max);
}

int s3_ini_read(const char *path, enum s3_ini_kind kind, const char *name,
		struct s3_credentials *credentials, struct s3_profile *ret, struct reterr *err)
{
	CLEANUP(fd_close) int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	if (fd < 0 && kind != S3_INI_PRIVATE && (errno == ENOENT || errno == ENOTDIR))
		return 0;
	if (fd < 0)
		return reterr_set(err, -EACCES, "cannot open %s: %s", path, strerror(errno));
	int r = kind == S3_INI_PRIVATE ? check_private(fd, path, err) : 0;
	if (r < 0)
		return r;

	const size_t room = S3_INI_SIZE_MAX + 1;
	uint8_t *text = s3_secret_alloc(room);
	size_t size = 0;
	unsigned line = 0;
	if (!text)
		return reterr_set(err, -ENOMEM, "%s: %s", path, strerror(ENOMEM));
	r = read_all(fd, path, text, S3_INI_SIZE_MAX, &size, err);
	/* Probably UTF-16, which Windows calls "Unicode". */
	if (r == 0 && size > 0 && memchr(text, '\0', size))
		r = reterr_set(err, -EINVAL, "%s is no plain text: save it as UTF-8", path);
	if (r == 0) {
		r = s3_ini_parse((struct slice){.data = text, .size = size}, kind, name,
				 credentials, ret, &line);
		if (r == -EINVAL)
			(void)reterr_set(
				err, r,
				"%s, line %u: neither a [section] nor name = value, or too long",
				path, line);
		else if (r < 0)
			(void)reterr_set(err, r, "%s: %s", path, strerror(-r));
	}
	s3_secret_free(text, room);
	return r;
}
