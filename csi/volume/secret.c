/* Writes a Secret as an AWS profile, Azure's and Google's variables, a CA bundle and key files. */
#include "csi/volume/secret.h"

#include <ctype.h>
#include <fcntl.h>
#include <stdio.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/buf.h"
#include "base/fd.h"
#include "base/io.h"
#include "base/text/utf8.h"
#include "csi/volume/fields.h"

enum key {
	KEY_ID,
	KEY_SECRET,
	KEY_TOKEN,
	KEY_ENDPOINT,
	KEY_REGION,
	KEY_CA,
	KEY_PASSPHRASE,
	KEY_GOOGLE,
	KEY_VARIABLES, /* from here on, they are lines of SECRET_VARIABLES */
};
constexpr int PROFILE_SIZE_MAX = 65536;

static const struct {
	const char *name;
	const char *setting; /* in the profile; nullptr: a variable, or else the file NAME */
} keys[] = {
	[KEY_ID] = {"AWS_ACCESS_KEY_ID", "aws_access_key_id"},
	[KEY_SECRET] = {"AWS_SECRET_ACCESS_KEY", "aws_secret_access_key"},
	[KEY_TOKEN] = {"AWS_SESSION_TOKEN", "aws_session_token"},
	[KEY_ENDPOINT] = {"AWS_ENDPOINT_URL", "endpoint_url"},
	[KEY_REGION] = {"AWS_REGION", "region"},
	[KEY_CA] = {SECRET_CA, nullptr},
	[KEY_PASSPHRASE] = {SECRET_PASSPHRASE, nullptr},
	[KEY_GOOGLE] = {SECRET_GOOGLE_KEY, nullptr},
	[KEY_VARIABLES] = {"AZURE_STORAGE_CONNECTION_STRING", nullptr},
	{"AZURE_STORAGE_ACCOUNT", nullptr},
	{"AZURE_STORAGE_KEY", nullptr},
	{"AZURE_STORAGE_SAS_TOKEN", nullptr},
	{"AZURE_STORAGE_SERVICE_ENDPOINT", nullptr},
	{"AZURE_TENANT_ID", nullptr},
	{"AZURE_CLIENT_ID", nullptr},
	{"AZURE_CLIENT_SECRET", nullptr},
	{"AZURE_AUTHORITY_HOST", nullptr},
	{"GS_ACCESS_KEY_ID", nullptr},
	{"GS_SECRET_ACCESS_KEY", nullptr},
	{"STORAGE_EMULATOR_HOST", nullptr},
};

constexpr int KEYS = ARRAY_SIZE(keys);

/* Whether the profile's parser takes VALUE literally. A second line could name a program to run. */
static bool is_word(struct slice value)
{
	for (size_t i = 0; i < value.size; i++)
		if (value.data[i] == ' ' || iscntrl(value.data[i]))
			return false;
	return value.size == 0 || !strchr("\"'", value.data[0]);
}

static int take_entry(struct grpc_call *call, const Csi__Entry *entry, struct slice values[KEYS])
{
	const struct slice value = utf8_trim(slice_of_text(entry->value));
	size_t key = 0;

	while (key < KEYS && strcmp(keys[key].name, entry->key) != 0)
		key++;
	/* A misspelled or empty passphrase must not lead to an unencrypted volume. */
	if (key == KEYS)
		return grpc_fail(
			call, GRPC_INVALID_ARGUMENT,
			"the Secret has the unknown key '%.100s'; protofs-csi(8) lists the keys",
			entry->key);
	if (key == KEY_PASSPHRASE && value.size == 0)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT,
				 "the Secret's passphrase is empty; set it, or remove the key");
	if ((keys[key].setting || key >= KEY_VARIABLES) && !is_word(value))
		return grpc_fail(call, GRPC_INVALID_ARGUMENT,
				 "the Secret's %s must be one line without spaces or quotes",
				 entry->key);
	if (key == KEY_ENDPOINT && strchr(entry->value, '@')) /* messages quote the endpoint */
		return grpc_fail(call, GRPC_INVALID_ARGUMENT,
				 "the Secret's %s must not contain a user name or password",
				 entry->key);
	values[key] = value;
	return 0;
}

/* CONTENT is not empty. */
static bool file_has(int dir_fd, const char *name, struct slice content)
{
	CLEANUP(buf_done) struct buf old = {.max = content.size + 1};

	return io_read_file(dir_fd, name, &old) == 0 && old.size == content.size &&
	       memcmp(old.data, content.data, content.size) == 0;
}

/* Removes the file if CONTENT is empty. */
static int update_file(int dir_fd, const char *name, struct slice content)
{
	if (content.size == 0)
		return unlinkat(dir_fd, name, 0) < 0 && errno != ENOENT ? -errno : 0;
	if (file_has(dir_fd, name, content))
		return 0;
	return io_replace_file(dir_fd, name, content.data, content.size, 0600);
}

static int write_variables(int dir_fd, const char *dir, const struct slice values[KEYS])
{
	CLEANUP(buf_done) struct buf text = {.max = PROFILE_SIZE_MAX};
	int r = 0;

	for (size_t key = KEY_VARIABLES; r == 0 && key < KEYS; key++)
		if (values[key].size > 0)
			r = buf_printf(&text, "%s=%.*s\n", keys[key].name, (int)values[key].size,
				       (const char *)values[key].data);
	if (r == 0 && values[KEY_GOOGLE].size > 0)
		r = buf_printf(&text, "GOOGLE_APPLICATION_CREDENTIALS=%s/" SECRET_GOOGLE_KEY "\n",
			       dir);
	if (r == 0 && text.size > 0 && values[KEY_CA].size > 0)
		r = buf_printf(&text, "ca_bundle=%s/" SECRET_CA "\n", dir);
	return r < 0 ? r : update_file(dir_fd, SECRET_VARIABLES, buf_slice(&text));
}

static int write_files(const char *dir, const struct slice values[KEYS])
{
	CLEANUP(buf_done) struct buf profile = {.max = PROFILE_SIZE_MAX};

	if (mkdir(dir, 0700) < 0 && errno != EEXIST)
		return -errno;
	CLEANUP(fd_close) int dir_fd = open(dir, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
	if (dir_fd < 0)
		return -errno;

	int r = buf_append_text(&profile, "[default]\n");
	for (size_t key = 0; r == 0 && key < KEY_VARIABLES; key++) {
		if (!keys[key].setting)
			r = update_file(dir_fd, keys[key].name, values[key]);
		else if (values[key].size > 0) /* after a space, # would begin a comment */
			r = buf_printf(&profile, "%s=%.*s\n", keys[key].setting,
				       (int)values[key].size, (const char *)values[key].data);
	}
	/* A store would remember $AWS_CA_BUNDLE, and could not be opened once the file is gone. */
	if (r == 0 && values[KEY_CA].size > 0)
		r = buf_printf(&profile, "ca_bundle=%s/" SECRET_CA "\n", dir);
	if (r == 0)
		r = write_variables(dir_fd, dir, values);
	return r < 0 ? r : update_file(dir_fd, SECRET_PROFILE, buf_slice(&profile));
}

int secret_save(struct grpc_call *call, Csi__Entry *const *entries, size_t count, const char *dir)
{
	struct slice values[KEYS] = {};

	for (size_t i = 0; i < count; i++) {
		int r = take_entry(call, entries[i], values);
		if (r < 0)
			return r;
	}
	if ((values[KEY_ID].size == 0) != (values[KEY_SECRET].size == 0))
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "the Secret needs both %s and %s",
				 keys[KEY_ID].name, keys[KEY_SECRET].name);
	int r = write_files(dir, values);
	if (r < 0)
		return grpc_fail(call, GRPC_INTERNAL, "cannot save the Secret in '%s': %s", dir,
				 strerror(-r));
	return 0;
}

bool secret_changes_passphrase(Csi__Entry *const *entries, size_t count, const char *dir)
{
	CLEANUP(fd_close) int dir_fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
	const char *given = fields_find(entries, count, SECRET_PASSPHRASE);
	const struct slice value = utf8_trim(slice_of_text(given ? given : ""));

	if (value.size == 0)
		return secret_has(dir, SECRET_PASSPHRASE);
	return dir_fd >= 0 && !file_has(dir_fd, SECRET_PASSPHRASE, value);
}

bool secret_has(const char *dir, const char *file)
{
	CLEANUP(fd_close) int dir_fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
	struct stat st;

	return (dir_fd >= 0 && fstatat(dir_fd, file, &st, 0) == 0) || errno != ENOENT;
}

bool secret_sets(const char *dir, const char *setting)
{
	CLEANUP(fd_close) int dir_fd = open(dir, O_PATH | O_DIRECTORY | O_CLOEXEC);
	CLEANUP(buf_done) struct buf profile = {.max = PROFILE_SIZE_MAX};
	char start[64];

	if (dir_fd < 0 || io_read_file(dir_fd, SECRET_PROFILE, &profile) < 0 || profile.size == 0)
		return true;
	(void)snprintf(start, sizeof(start), "\n%s=", setting);
	return memmem(profile.data, profile.size, start, strlen(start)) != nullptr;
}
