/* Follows the environment and profiles to the origin of the credentials. */
#include "cloud/s3/providers/chain.h"

#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "base/compare.h"
#include "base/text/decimal.h"
#include "cloud/s3/providers/provider.h"

/* STS's limits. */
constexpr int DURATION_MIN_S = 900;
constexpr int DURATION_MAX_S = 43200;

struct walk {
	const struct s3_options *options;
	struct s3_files files;
	struct s3_chain *chain;
	struct reterr *err;
	bool environment; /* no option names a profile or a file, so variables come first */
	char names[S3_ROLES_MAX + 1][S3_PROFILE_SIZE]; /* visited; the current one at role_count */
};

static const char *current_name(const struct walk *walk)
{
	return walk->names[walk->chain->role_count];
}

static int refuse(const struct walk *walk, const char *why)
{
	return reterr_set(walk->err, -EACCES, "profile \"%s\" %s", current_name(walk), why);
}

/* Returns 1 if the environment has keys, and 0 if not. */
static int take_environment(struct walk *walk)
{
	if (!s3_variable("AWS_ACCESS_KEY_ID"))
		return 0;
	int r = s3_credentials_new(&walk->chain->keys);
	if (r < 0)
		return reterr_set(walk->err, r, "%s", strerror(-r));
	struct s3_credentials *keys = walk->chain->keys;
	const struct {
		const char *name;
		char *to;
		size_t size;
	} values[] = {
		{"AWS_ACCESS_KEY_ID", keys->key_id, sizeof(keys->key_id)},
		{"AWS_SECRET_ACCESS_KEY", keys->secret, sizeof(keys->secret)},
		{"AWS_SESSION_TOKEN", keys->token, sizeof(keys->token)},
		{"AWS_SECURITY_TOKEN", keys->token, sizeof(keys->token)}, /* has priority */
	};
	for (size_t i = 0; i < ARRAY_SIZE(values) && r == 0; i++) {
		const char *value = s3_variable(values[i].name);
		if (value)
			r = s3_copy_setting(walk->err, values[i].to, values[i].size, value,
					    values[i].name);
	}
	if (r == 0)
		r = s3_keys_check_pair(keys, "the environment", walk->err);
	if (keys->token[0]) {
		const char *end = s3_variable("AWS_CREDENTIAL_EXPIRATION");
		walk->chain->lifetime.token = "AWS_SESSION_TOKEN";
		if (end) /* a malformed time stays unknown */
			(void)s3_time_parse(end, &walk->chain->lifetime.end_s);
	}
	return r < 0 ? r : 1;
}

static int add_role(struct walk *walk, const struct s3_role *role)
{
	struct s3_chain *chain = walk->chain;
	uint64_t seconds = 0;
	if (chain->role_count == S3_ROLES_MAX)
		return refuse(walk, "chains more than 8 roles");
	if (role->duration[0] && (decimal_parse_digits(role->duration, &seconds) < 0 ||
				  seconds < DURATION_MIN_S || seconds > DURATION_MAX_S))
		return refuse(walk, "has a duration_seconds outside the range 900 to 43200");
	chain->roles[chain->role_count++] = *role;
	return 0;
}

static int take_web_identity(struct walk *walk, const struct s3_profile *profile, const char *file,
			     bool environment)
{
	struct s3_role role = profile->role;
	const char *arn = environment ? s3_variable("AWS_ROLE_ARN") : nullptr;
	const char *session = environment ? s3_variable("AWS_ROLE_SESSION_NAME") : nullptr;
	int r = arn ? s3_copy_setting(walk->err, role.arn, sizeof(role.arn), arn, "AWS_ROLE_ARN")
		    : 0;
	if (r == 0 && session)
		r = s3_copy_setting(walk->err, role.session, sizeof(role.session), session,
				    "AWS_ROLE_SESSION_NAME");
	if (r == 0 && !role.arn[0])
		r = reterr_set(walk->err, -EACCES,
			       "the web identity in %.200s needs a role: set AWS_ROLE_ARN, or "
			       "role_arn in the profile",
			       file);
	if (r == 0)
		r = s3_absolute_path(file, walk->chain->token_file, walk->err);
	role.external_id[0] = '\0'; /* not a parameter of AssumeRoleWithWebIdentity */
	walk->chain->origin = S3_ORIGIN_WEB_IDENTITY;
	return r < 0 ? r : add_role(walk, &role);
}

static int take_credential_source(struct walk *walk, const struct s3_profile *profile)
{
	const char *source = profile->credential_source;
	int r;
	if (strcmp(source, "Environment") == 0) {
		r = take_environment(walk);
		if (r == 0)
			r = refuse(walk, "has credential_source = Environment, but "
					 "AWS_ACCESS_KEY_ID is not set");
	} else if (strcmp(source, "EcsContainer") == 0) {
		r = s3_container_locate(walk->chain, walk->err);
		if (r == 0)
			r = refuse(walk, "has credential_source = EcsContainer, but neither "
					 "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI nor "
					 "AWS_CONTAINER_CREDENTIALS_FULL_URI is set");
	} else if (strcmp(source, "Ec2InstanceMetadata") != 0) {
		r = refuse(walk, "has a credential_source other than Environment, EcsContainer "
				 "and Ec2InstanceMetadata");
	} else if (!walk->options->instance_role) {
		r = refuse(walk, "has credential_source = Ec2InstanceMetadata: allow protofs to "
				 "ask the instance metadata service with -o instance_role");
	} else {
		r = s3_instance_locate(walk->chain, profile, walk->err);
	}
	return r < 0 ? r : add_role(walk, &profile->role);
}

/* Returns 1 if the walk continues with the source profile. */
static int take_role(struct walk *walk, const struct s3_loaded_profile *loaded)
{
	const struct s3_profile *profile = &loaded->profile;
	const unsigned at = walk->chain->role_count;
	if (profile->mfa)
		return refuse(walk, "has mfa_serial, but a daemon cannot ask for a code: use a "
				    "credential_process that does");
	if (!profile->source_profile[0] == !profile->credential_source[0])
		return refuse(walk, "has a role_arn, which needs either source_profile or "
				    "credential_source");
	if (profile->credential_source[0])
		return take_credential_source(walk, profile);
	/* A profile may be its own source if it has keys. */
	for (unsigned i = 0; i <= at; i++) {
		if (strcmp(walk->names[i], profile->source_profile) == 0 &&
		    !(i == at && loaded->names_keys))
			return reterr_set(walk->err, -EACCES,
					  "profile \"%s\" has source_profile = %s, which is a loop",
					  walk->names[at], profile->source_profile);
	}
	int r = add_role(walk, &profile->role);
	if (r < 0)
		return r;
	memcpy(walk->names[at + 1], profile->source_profile, S3_PROFILE_SIZE);
	return 1;
}

static void take_program(struct s3_chain *chain, enum s3_origin origin)
{
	chain->origin = origin;
	if (!getcwd(chain->directory, sizeof(chain->directory)))
		chain->directory[0] = '\0';
}

static int take_sign_on(struct walk *walk, const struct s3_profile *profile)
{
	struct s3_chain *chain = walk->chain;
	const char *name = current_name(walk);

	/* The CLI would take its own profile of that name, which may be another identity. */
	if (walk->files.private)
		return refuse(
			walk,
			"needs a login of the AWS CLI, which does not read this file: move it to ~/.aws/config, and use --profile instead of --credentials");
	take_program(chain, S3_ORIGIN_CLI);
	(void)snprintf(chain->source.profile, sizeof(chain->source.profile), "%s", name);
	(void)snprintf(chain->lifetime.login, sizeof(chain->lifetime.login), "aws %s --profile %s",
		       strncmp(profile->sign_on, "sso", 3) == 0 ? "sso login" : "login", name);
	return 0;
}

/* The profile has no credentials. */
static int take_machine(struct walk *walk, const struct s3_profile *profile)
{
	const char *other = text_after(profile->other, "profile ");
	char hint[S3_PROFILE_SIZE + 64] = "";

	if (profile->other[0])
		(void)snprintf(hint, sizeof(hint),
			       ". Another profile has some: try --profile %.128s",
			       other ? other : profile->other);
	if (walk->files.private)
		return reterr_set(
			walk->err, -EACCES,
			"%s has no aws_access_key_id and aws_secret_access_key for profile \"%s\"%s",
			walk->files.paths[0], current_name(walk), hint);
	if (walk->chain->role_count > 0)
		return refuse(walk, "is a source_profile, but has no credentials");
	int r = s3_container_locate(walk->chain, walk->err);
	if (r != 0)
		return r < 0 ? r : 0;
	if (walk->options->instance_role)
		return s3_instance_locate(walk->chain, profile, walk->err);
	return reterr_set(walk->err, -EACCES,
			  "there are no S3 credentials: set AWS_ACCESS_KEY_ID and "
			  "AWS_SECRET_ACCESS_KEY, or write them into %s for profile \"%s\", or use "
			  "-o credentials=FILE; on EC2, use -o instance_role%s",
			  walk->files.paths[0][0] ? walk->files.paths[0] : "~/.aws/credentials",
			  current_name(walk), hint);
}

/* Returns 0 at the origin, or 1 if the walk continues with another profile. */
static int take_profile(struct walk *walk, const struct s3_loaded_profile *loaded)
{
	const struct s3_profile *profile = &loaded->profile;
	struct s3_chain *chain = walk->chain;
	const bool first = chain->role_count == 0, environment = first && walk->environment;

	/* The keys of a source profile come before its own role. */
	if (profile->role.arn[0] && !profile->token_file[0] && (first || !loaded->names_keys))
		return take_role(walk, loaded);
	const char *file = environment ? s3_variable("AWS_WEB_IDENTITY_TOKEN_FILE") : nullptr;
	if (loaded->keys && !profile->role.arn[0] && !s3_variable("AWS_ROLE_ARN"))
		file = nullptr; /* without a role, the variable is meant for another program */
	if (file || profile->token_file[0])
		return take_web_identity(walk, profile, file ? file : profile->token_file,
					 environment);
	if (profile->sign_on[0] &&
	    (profile->sign_on_role || !(loaded->keys || profile->command[0])))
		return take_sign_on(walk, profile);
	if (loaded->keys && !(profile->command[0] && loaded->source.kind == S3_INI_CONFIG)) {
		chain->keys = s3_credentials_ref(loaded->keys);
		chain->source = loaded->source;
		chain->lifetime.end_s = chain->keys->end_s;
		chain->lifetime.token = chain->keys->token[0] ? "the session token" : nullptr;
		chain->lifetime.in_file = chain->lifetime.token || chain->keys->end_s != 0;
		return s3_keys_check_pair(chain->keys, chain->source.path, walk->err);
	}
	if (!profile->command[0])
		return take_machine(walk, profile);
	take_program(chain, S3_ORIGIN_PROCESS);
	memcpy(chain->command, profile->command, sizeof(chain->command));
	return 0;
}

int s3_chain_resolve(const struct s3_options *options, const char *name, struct reterr *err,
		     struct s3_profile *ret_profile, struct s3_chain *ret)
{
	struct walk walk = {.options = options, .chain = ret, .err = err};
	ret->lifetime.lasting = "an access key in --credentials FILE, or --instance-role";
	int r = s3_copy_setting(err, walk.names[0], S3_PROFILE_SIZE, name, "the profile's name");
	if (r == 0)
		r = s3_files_find(options->credentials_file, &walk.files, err);
	walk.environment = !walk.files.private && !(options->profile && options->profile[0]);
	if (r == 0 && walk.environment)
		r = take_environment(&walk);
	if (r < 0)
		return r;
	const bool have_keys = r == 1;
	do {
		struct s3_loaded_profile loaded = {};
		r = s3_profile_load(&walk.files, current_name(&walk), have_keys, &loaded, err);
		if (r == 0 && ret->role_count == 0)
			*ret_profile = loaded.profile;
		if (r == 0 && !have_keys)
			r = take_profile(&walk, &loaded);
		s3_credentials_unref(loaded.keys);
	} while (r == 1);
	return r;
}
