/* Reads keys and profile settings from AWS credentials and config files. */
#include "cloud/s3/credentials.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/fd.h"
#include "base/os/secret_file.h"
#include "base/text/utf8.h"
#include "cloud/s3/ini.h"
#include "cloud/s3/lifetime.h"
#include "net/secret.h"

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
	{"proxy_login", FIELD(proxy_login)},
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
	{nullptr, FIELD(command)},
	{nullptr, FIELD(addressing_style)},
	{nullptr, FIELD(s3_dual_stack)},
	{nullptr, FIELD(s3_endpoint)},
	{nullptr, FIELD(sts_endpoint)},
	{nullptr, FIELD(sign_on)},
	{nullptr, FIELD(other)},
};

void s3_profile_merge(struct s3_profile *sum, const struct s3_profile *profile)
{
	for (size_t i = 0; i < ARRAY_SIZE(fields); i++) {
		char *to = (char *)sum + fields[i].offset;
		if (!to[0])
			memcpy(to, (const char *)profile + fields[i].offset, fields[i].size);
	}
	sum->found |= profile->found;
	sum->services_found |= profile->services_found;
	sum->mfa |= profile->mfa;
	sum->sign_on_role |= profile->sign_on_role;
}

struct parse {
	struct s3_ini ini;
	bool has_security_token; /* the older name of the session token, which has priority */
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
		return copy_value(property->value, profile->addressing_style,
				  sizeof(profile->addressing_style));
	if (s3_ini_is(property->name, "use_dualstack_endpoint"))
		return copy_value(property->value, profile->s3_dual_stack,
				  sizeof(profile->s3_dual_stack));
	if (s3_ini_is(property->name, "endpoint_url"))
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

/* The command is the one value that may span lines. */
static int take_command(struct parse *parse, struct slice line)
{
	char *command = parse->profile->command;
	int r = copy_value(line, command, S3_COMMAND_SIZE);
	while (r == 0 && s3_ini_continue(&parse->ini, &line)) {
		const size_t length = strlen(command);
		r = copy_value(line, command + length + 1, S3_COMMAND_SIZE - length - 1);
		if (r == 0)
			command[length] = '\n';
	}
	return r;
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
	};
	if (property->parent.size > 0)
		return s3_ini_is(property->parent, "s3") ? take_nested(profile, property) : 0;
	if (property->value.size > 0) {
		take_sign_on(profile, property->name);
		profile->mfa |= s3_ini_is(property->name, "mfa_serial");
	}
	if (s3_ini_is(property->name, "credential_process"))
		return take_command(parse, property->raw);
	char end[64]; /* a malformed time stays unknown */
	if (s3_ini_is(property->name, "aws_credential_expiration") &&
	    copy_value(property->value, end, sizeof(end)) == 0)
		(void)s3_time_parse(end, &credentials->end_s);
	const bool older = s3_ini_is(property->name, "aws_security_token") &&
			   property->value.size > 0;
	if (older ||
	    (s3_ini_is(property->name, "aws_session_token") && !parse->has_security_token)) {
		parse->has_security_token = older;
		return copy_value(property->value, credentials->token, sizeof(credentials->token));
	}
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
		if (r == S3_INI_SECTION || !s3_ini_in(&ini, "services", profile->services))
			continue;
		profile->services_found = true;
		if (r > 0 && take_service(profile, &property) < 0) {
			*ret_line = ini.line;
			return -EINVAL;
		}
	}
	return 0;
}

/* The profile's last header. Of [default] and [profile default], the later replaces the earlier. */
static struct slice find_header(struct slice text, enum s3_ini_kind kind, const char *name,
				char ret_other[static S3_PROFILE_SIZE])
{
	struct s3_ini ini = {.rest = text, .exports = kind == S3_INI_PRIVATE};
	struct s3_ini_property property;
	struct slice header = {.size = 0};
	for (int r; (r = s3_ini_next(&ini, &property)) != 0;) {
		if (is_ours(&ini, kind, name))
			header = ini.section;
		else if (r == S3_INI_PROPERTY && ini.section.size &&
			 (s3_ini_is(property.name, "aws_access_key_id") ||
			  s3_ini_is(property.name, "sso_session") ||
			  s3_ini_is(property.name, "sso_account_id")))
			(void)copy_value(ini.section, ret_other, S3_PROFILE_SIZE);
	}
	return header;
}

/* Skips malformed lines: a shared file may contain syntax that only other tools understand. */
static int take_shared(struct parse *parse, struct slice text, struct slice header)
{
	struct s3_ini *ini = &parse->ini;
	struct s3_ini_property property;
	int r;
	*ini = (struct s3_ini){.rest = text};
	while ((r = s3_ini_next(ini, &property)) != 0) {
		if (r == S3_INI_PROPERTY && ini->section.size == header.size &&
		    memcmp(ini->section.data, header.data, header.size) == 0 &&
		    take_value(parse, &property) < 0)
			return -EINVAL;
	}
	return 0;
}

/* The setting that a pasted variable stands for, or else NAME. Keys have the same name in both forms. */
static struct slice setting_of(struct slice name)
{
	if (s3_ini_is(name, "aws_region") || s3_ini_is(name, "aws_default_region"))
		return slice_of_text("region");
	return s3_ini_is(name, "aws_endpoint_url") ? slice_of_text("endpoint_url") : name;
}

static int take_private(struct parse *parse, struct slice text, const char *name)
{
	struct s3_ini *ini = &parse->ini;
	struct s3_ini_property property;
	int r;
	*ini = (struct s3_ini){.rest = text, .exports = true};
	while ((r = s3_ini_next(ini, &property)) > 0) {
		if (r != S3_INI_PROPERTY)
			continue;
		property.name = setting_of(property.name);
		if (is_ours(ini, S3_INI_PRIVATE, name) && take_value(parse, &property) < 0)
			return -EINVAL;
		/* The further lines of another profile's command are not malformed. */
		while (s3_ini_is(property.name, "credential_process") &&
		       s3_ini_continue(ini, &property.raw))
			continue;
	}
	return r;
}

int s3_ini_parse(struct slice text, enum s3_ini_kind kind, const char *name,
		 struct s3_credentials *credentials, struct s3_profile *ret, unsigned *ret_line)
{
	/* Every section of the file inherits from this one. */
	const struct slice defaults = {.data = (const uint8_t *)"DEFAULT",
				       .size = strlen("DEFAULT")};
	const struct slice header = find_header(text, kind, name, ret->other);
	struct parse parse = {.credentials = credentials, .profile = ret};

	ret->found |= header.size > 0;
	int r = header.size > 0 ? take_shared(&parse, text, defaults) : 0;
	if (r == 0 && kind == S3_INI_PRIVATE)
		r = take_private(&parse, text, name);
	else if (r == 0 && header.size > 0)
		r = take_shared(&parse, text, header);
	*ret_line = r < 0 ? parse.ini.line : 0;
	return r == 0 && ret->services[0] ? take_services(text, ret, ret_line) : r;
}

/* ---- Reading ---- */

/* Read access leaks the keys, and write access lets another user redirect uploads. */
static int check_private(int fd, const char *path, struct reterr *err)
{
	struct stat st;
	if (fstat(fd, &st) < 0)
		return reterr_set(err, -EACCES, "cannot stat %s: %s", path, strerror(errno));
	if (!S_ISREG(st.st_mode))
		return reterr_set(err, -EACCES, "%s is not a regular file", path);
	return secret_file_check(fd, path, err);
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

/* As for AWS's tools, a directory is no file, nor is a path through another user's home. */
static bool is_absent(const char *path)
{
	struct stat st;
	if (stat(path, &st) == 0)
		return S_ISDIR(st.st_mode);
	return errno == ENOENT || errno == ENOTDIR || errno == EACCES;
}

/* Secret memory is locked, so the buffer fits the file. The margin is for a pipe, or growth. */
static size_t size_max_of(int fd)
{
	constexpr int MARGIN = 256 << 10;
	struct stat st;
	if (fstat(fd, &st) < 0 || st.st_size > S3_INI_SIZE_MAX - MARGIN)
		return S3_INI_SIZE_MAX;
	return (size_t)st.st_size + MARGIN;
}

int s3_file_parse(const char *path, bool private, s3_parse_fn *parse, void *arg, struct reterr *err)
{
	if (!private && is_absent(path))
		return 0;
	CLEANUP(fd_close) int fd = open(path, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
	if (fd < 0)
		return reterr_set(err, -EACCES, "cannot open %s: %s", path, strerror(errno));
	int r = private ? check_private(fd, path, err) : 0;
	if (r < 0)
		return r;

	const size_t room = size_max_of(fd) + 1;
	uint8_t *text = s3_secret_alloc(room);
	size_t size = 0;
	unsigned line = 0;
	if (!text)
		return reterr_set(err, -ENOMEM, "%s: %s", path, strerror(ENOMEM));
	r = read_all(fd, path, text, room - 1, &size, err);
	struct slice content = {.data = text, .size = size};
	if (r == 0)
		r = utf8_read(&content, path, -EINVAL, err);
	if (r == 0) {
		r = parse(arg, content, &line);
		if (r == -EINVAL)
			(void)reterr_set(
				err, r,
				"%s, line %u: the line is too long, has an unclosed quote, "
				"or is neither [section] nor name = value",
				path, line);
		else if (r < 0)
			(void)reterr_set(err, r, "%s: %s", path, strerror(-r));
	}
	s3_secret_free(text, room);
	return r;
}

struct wanted {
	enum s3_ini_kind kind;
	const char *name;
	struct s3_credentials *credentials;
	struct s3_profile *profile;
};

static int parse_profile(void *arg, struct slice text, unsigned *ret_line)
{
	const struct wanted *wanted = arg;
	return s3_ini_parse(text, wanted->kind, wanted->name, wanted->credentials, wanted->profile,
			    ret_line);
}

int s3_ini_read(const char *path, enum s3_ini_kind kind, const char *name,
		struct s3_credentials *credentials, struct s3_profile *ret, struct reterr *err)
{
	struct wanted wanted = {kind, name, credentials, ret};
	return s3_file_parse(path, kind == S3_INI_PRIVATE, parse_profile, &wanted, err);
}
