/* Parses -o lists. Each option is ours, is passed on to FUSE, or is ignored. */
#include "store/config/options.h"

#include <ctype.h>
#include <errno.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mount.h>

#include "base/compare.h"
#include "fs/fs.h"
#include "fs/fuse/version.h"

constexpr int FUSE_OPTIONS_SIZE_MAX = 4096;
constexpr int GIVEN_SIZE_MAX = 1 << 20;

static const char *const ignored[] = {
	"rw",
	/* mount(8) and systemd implement these. */
	"auto",
	"noauto",
	"nofail",
	"user",
	"nouser",
	"users",
	"owner",
	"group",
	"_netdev",
	"defaults",
	/* cmd/mount/mount_privileges.c decides on these. */
	"dev",
	"nodev",
	"allow_dev",
	"suid",
	"nosuid",
	"allow_suid",
	/* Always in effect. */
	"lazytime",
	"loud",
	"default_permissions",
	"nomand",
	"noiversion",
	/* Never in effect; cmd/mount/mount_unused.c warns of them. */
	"norelatime",
	"nolazytime",
	"silent",
	"mand",
	"iversion",
	/* The kernel lists these for a FUSE mount, and a remount repeats them. */
	"user_id",
	"group_id",
};

/* FUSE's and the kernel's own; a name that ends in '=' takes a value. */
static const char *const passed_on[] = {
	"noexec",   "sync",       "dirsync",     "clone_fd",     "allow_root",
	"context=", "fscontext=", "defcontext=", "rootcontext=",
};

/* As in Linux, strictatime overrides noatime, which overrides relatime. */
static const struct {
	const char *name;
	unsigned long sets, clears;
} atime_options[] = {
	{"relatime", 0, 0},
	{"noatime", MS_NOATIME, 0},
	{"atime", 0, MS_NOATIME},
	{"strictatime", MS_STRICTATIME, 0},
	{"nostrictatime", 0, MS_STRICTATIME},
	{"nodiratime", MS_NODIRATIME, 0},
	{"diratime", 0, MS_NODIRATIME},
};

static void unset_fields(struct options *options)
{
	for (const struct option_row *row = option_table; row->name; row++)
		if (!option_has_line(row))
			option_unset(row, options);
}

void options_init(struct options *options)
{
	*options = (struct options){.given.max = GIVEN_SIZE_MAX, .fuse.max = FUSE_OPTIONS_SIZE_MAX};
	unset_fields(options);
}

void options_done(struct options *options)
{
	unset_fields(options);
	settings_done(&options->settings);
	buf_done(&options->given);
	buf_done(&options->fuse);
	options_init(options);
}

static bool is_ignored(const char *name)
{
	if (strncmp(name, "x-", 2) == 0 || strncmp(name, "X-", 2) == 0 ||
	    strcmp(name, "comment") == 0 || strcmp(name, "uhelper") == 0 ||
	    strcmp(name, "helper") == 0)
		return true;
	return text_is_one_of(name, ignored, ARRAY_SIZE(ignored));
}

int options_add_fuse(struct options *options, const char *name, const char *value)
{
	struct buf *fuse = &options->fuse;

	if (fuse->size > 0)
		fuse->data[fuse->size - 1] = ','; /* replaces the NUL */
	const int r = buf_printf(fuse, "%s%s%s", name, value ? "=" : "", value ? value : "");
	return r < 0 ? r : buf_append(fuse, "", 1);
}

/* Returns 1 if the option is FUSE's and was appended to its list. */
static int pass_on(struct options *options, const char *name, const char *value, struct reterr *err)
{
	size_t length = strlen(name);
	bool found = false;

	for (size_t i = 0; i < ARRAY_SIZE(passed_on); i++)
		found = found || (strncmp(passed_on[i], name, length) == 0 &&
				  strcmp(passed_on[i] + length, value ? "=" : "") == 0);
	if (!found)
		return 0;
	const size_t begin = options->fuse.size;
	const int r = options_add_fuse(options, name, value);
	if (r == 0 && !fs_takes_option((const char *)options->fuse.data + begin))
		return reterr_set(err, -EINVAL,
				  "option %s: the installed libfuse (%s) does not support it", name,
				  version_text());
	return r < 0 ? reterr_set(err, r, "too many options: %s", strerror(-r)) : 1;
}

/* Returns false if NAME is not about access times. */
static bool set_atime(struct options *options, const char *name)
{
	for (size_t i = 0; i < ARRAY_SIZE(atime_options); i++) {
		if (strcmp(name, atime_options[i].name) != 0)
			continue;
		options->atime_flags |= MS_RELATIME | atime_options[i].sets;
		options->atime_flags &= ~atime_options[i].clears;
		return true;
	}
	return false;
}

/* Sets an option of mount(8) or FUSE. */
static int set_generic(struct options *options, const char *name, const char *value,
		       struct reterr *err)
{
	if (strcmp(name, "remount") == 0 && !value) {
		options->remount = true;
		return 0;
	}
	if (strcmp(name, "exec") == 0 || strcmp(name, "async") == 0)
		return options_add_fuse(options, name, nullptr) < 0
			       ? reterr_set(err, -EFBIG, "too many options")
			       : 0;
	if (value && (strcmp(name, "atime") == 0 || strcmp(name, "noatime") == 0))
		return reterr_set(err, -EINVAL, "option %s takes no value", name);
	if (set_atime(options, name) || is_ignored(name))
		return 0;
	int r = pass_on(options, name, value, err);
	if (r == 0)
		return reterr_set(err, -EINVAL, "unknown option '%.100s'%s", name,
				  strcmp(name, "bucket") == 0 ? "; use cloud=URL" : "");
	return r < 0 ? r : 0;
}

/* force_owner=USER:GROUP stands for force_owner,uid=USER,gid=GROUP. */
static int set_forced_owner(struct options *options, const char *value, struct reterr *err)
{
	const char *colon = strchr(value, ':');
	char user[OPTION_LINE_MAX];

	/* "0" and "1" are answers too, but here they would be meant as users. */
	if (!colon && !isdigit((unsigned char)*value) &&
	    option_set(option_find("force_owner"), options, value, nullptr) == 0)
		return 0;
	if (!colon || colon == value || !colon[1])
		return reterr_set(err, -EINVAL,
				  "option force_owner: expected USER:GROUP, not '%.100s'", value);
	(void)snprintf(user, sizeof(user), "%.*s", (int)(colon - value), value);
	options->force_owner = true;
	const int r = option_set(option_find("uid"), options, user, err);
	return r < 0 ? r : option_set(option_find("gid"), options, colon + 1, err);
}

int options_set(struct options *options, const char *name, const char *value, struct reterr *err)
{
	const struct option_row *option = option_find(name);
	const char *canonical = option ? option->name : name;
	int r = buf_append(&options->given, canonical, strlen(canonical) + 1);
	if (r < 0)
		return reterr_set(err, r, "too many options: %s", strerror(-r));
	if (!option)
		return set_generic(options, name, value, err);
	if (value && strcmp(canonical, "force_owner") == 0)
		return set_forced_owner(options, value, err);
	if (option_has_line(option))
		return settings_set(&options->settings, name, value, err);
	options->settings.doubts[option - option_table] = option_doubt(option, value);
	return option_set(option, options, value, err);
}

unsigned options_count(const struct options *options, const char *name)
{
	const char *names = (const char *)options->given.data;
	unsigned count = 0;

	for (size_t at = 0; at < options->given.size; at += strlen(names + at) + 1)
		count += strcmp(names + at, name) == 0;
	return count;
}

/* Copies the next item, unescaped and without leading spaces, and advances *REST past it. */
static void next_item(const char **rest, char *item)
{
	const char *at = *rest + strspn(*rest, " ");
	while (*at && *at != ',') {
		if (at[0] == '\\' && at[1])
			at++;
		*item++ = *at++;
	}
	*item = '\0';
	*rest = *at ? at + 1 : at;
}

int options_parse(struct options *options, const char *list, struct reterr *err)
{
	char *item = calloc(1, strlen(list) + 1);
	int r = 0;

	if (!item)
		return reterr_set(err, -ENOMEM, "out of memory");
	while (r == 0 && *list) {
		next_item(&list, item);
		char *value = strchr(item, '=');
		if (value)
			*value++ = '\0';
		if (*item || value)
			r = options_set(options, item, value, err);
	}
	free(item);
	return r;
}
