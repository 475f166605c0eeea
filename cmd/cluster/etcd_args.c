/* Parses and tries the options that name an etcd cluster. */
#include "cmd/cluster/etcd_args.h"

#include <errno.h>
#include <limits.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include "cluster/coordinator/etcd_client.h"
#include "cmd/common/args.h"
#include "process/log.h"

/* Symbolic links stay: tools that renew certificates change where they point. */
static void take_path(struct argp_state *state, const char *path, char ret[static ETCD_PATH_SIZE])
{
	char directory[PATH_MAX] = "";

	if (path[0] == '\0' || (path[0] != '/' && !getcwd(directory, sizeof(directory))))
		argp_error(state, "'%s' is not a valid path", path);
	if (snprintf(ret, ETCD_PATH_SIZE, "%s%s%s", directory, directory[0] ? "/" : "", path) >=
	    ETCD_PATH_SIZE)
		argp_error(state, "the absolute path of '%s' has more than %d bytes", path,
			   ETCD_PATH_SIZE - 1);
}

static void take_urls(struct argp_state *state, const char *urls, char ret[static ETCD_URLS_SIZE])
{
	if (urls[0] == '\0' || snprintf(ret, ETCD_URLS_SIZE, "%s", urls) >= ETCD_URLS_SIZE)
		argp_error(state, "the etcd URLs must be 1 to %d bytes long", ETCD_URLS_SIZE - 1);
}

/* etcdctl takes NAME:PASSWORD, so no message repeats the argument. */
static void take_user(struct argp_state *state, const char *user, char ret[static ETCD_USER_SIZE])
{
	if (strchr(user, ':'))
		argp_error(state, "--etcd-user takes no password: use --etcd-password-file");
	if (user[0] == '\0' || snprintf(ret, ETCD_USER_SIZE, "%s", user) >= ETCD_USER_SIZE)
		argp_error(state, "--etcd-user must be 1 to %d bytes long", ETCD_USER_SIZE - 1);
}

static void check_all(struct argp_state *state, const struct etcd_settings *settings)
{
	struct reterr err = {};

	if (!settings->urls[0] && (settings->cacert[0] || settings->cert[0] || settings->key[0]))
		argp_error(state, "certificates for etcd need its URLs too");
	if (!settings->urls[0] && (settings->user[0] || settings->password_file[0]))
		argp_error(state, "a user and a password for etcd need its URLs too");
	if (settings->urls[0] && etcd_settings_check(settings, &err) < 0)
		argp_error(state, "%s", err.text);
	secret_args_warn(settings->password_file);
	secret_args_warn(settings->key);
}

bool etcd_args_parse(int key, const char *arg, struct argp_state *state,
		     struct etcd_settings *settings)
{
	switch (key) {
	case ETCD_OPTION_URLS:
		take_urls(state, arg, settings->urls);
		return true;
	case ETCD_OPTION_CACERT:
		take_path(state, arg, settings->cacert);
		return true;
	case ETCD_OPTION_CERT:
		take_path(state, arg, settings->cert);
		return true;
	case ETCD_OPTION_KEY:
		take_path(state, arg, settings->key);
		return true;
	case ETCD_OPTION_USER:
		take_user(state, arg, settings->user);
		return true;
	case ETCD_OPTION_PASSWORD_FILE:
		take_path(state, arg, settings->password_file);
		return true;
	case ARGP_KEY_END:
		check_all(state, settings);
		return false;
	default:
		return false;
	}
}

static bool is_exposed(const char *urls)
{
	for (const char *url = strstr(urls, "http://"); url; url = strstr(url, "http://")) {
		url += strlen("http://");
		if (strncmp(url, "127.", 4) != 0 && strncmp(url, "localhost:", 10) != 0 &&
		    strncmp(url, "[::1]", 5) != 0)
			return true;
	}
	return false;
}

int etcd_args_check(const struct etcd_settings *settings, struct reterr *err)
{
	if (!settings->urls[0])
		return 0;
	if (etcd_probe(settings, err) < 0)
		return -EAGAIN;
	if (is_exposed(settings->urls) && settings->user[0])
		log_warning(
			"with http://, the etcd password crosses the network in clear text; use https://");
	else if (is_exposed(settings->urls))
		log_warning("with http://, any host that reaches etcd can stop failover; use "
			    "https:// and client certificates");
	return 0;
}
