/*
 * Credentials that the platform serves over HTTP: to a container (ECS, EKS Pod Identity), and to an
 * EC2 instance (IMDSv2; there is no fallback to version 1). A container's URL can be a secret, so
 * messages omit its path.
 */
#include <errno.h>
#include <stdio.h>
#include <string.h>
#include <strings.h>

#include "cloud/s3/providers/provider.h"
#include "net/secret.h"

constexpr char CONTAINER[] = "the container's credentials endpoint";
#define INSTANCE "the instance metadata service"
#define ROLES_PATH "/latest/meta-data/iam/security-credentials/"
constexpr char ROLE_CHARACTERS[] =
	"abcdefghijklmnopqrstuvwxyzABCDEFGHIJKLMNOPQRSTUVWXYZ0123456789+=,.@_-";

constexpr int ROLE_NAME_MAX = 128;

/* Makes the line "NAME: TOKEN" in RET, which is zeroed. */
static int token_header(const char *name, const char *token, const char *who, struct reterr *err,
			struct buf *ret)
{
	if (!token[0] || !s3_is_printable(token))
		return reterr_set(
			err, -EACCES,
			"the token for %s is empty, or has a line break or control character", who);
	int r = s3_secret_buf_init(ret, strlen(name) + strlen(token) + 8);
	if (r == 0)
		r = buf_printf(ret, "%s: %s", name, token);
	if (r == 0)
		r = buf_append_zeros(ret, 1);
	return r < 0 ? reterr_set(err, r, "%s: %s", who, strerror(-r)) : 0;
}

/* HEADER may be nullptr. Any status but 200 is an error. */
static int ask(const struct s3_fetch *fetch, const char *method, const char *path,
	       const char *header, struct reterr *err, struct s3_reply *ret)
{
	const bool instance = fetch->chain->origin == S3_ORIGIN_INSTANCE;
	const char *who = instance ? INSTANCE : CONTAINER;
	char url[S3_URL_SIZE + sizeof(ROLES_PATH) + ROLE_NAME_MAX];
	(void)snprintf(url, sizeof(url), "%s%s", fetch->chain->url, path);
	const struct http_request request = {
		.method = method, .url = url, .headers = {header}, .header_count = header ? 1 : 0};

	int r = s3_fetch_metadata(fetch, &request, who, err, ret);
	if (r < 0 || ret->headers.status == 200)
		return r;
	const char *advice = "";
	if (instance && ret->headers.status == 404)
		advice = ": attach an IAM role to the instance";
	else if (!instance && (ret->headers.status == 401 || ret->headers.status == 403))
		advice = ": check AWS_CONTAINER_AUTHORIZATION_TOKEN or its file";
	return reterr_set(err, s3_fetch_status_error(ret->headers.status), "%s returned HTTP %u%s",
			  who, ret->headers.status, advice);
}

static int take_reply(const struct s3_reply *reply, const char *who, struct reterr *err,
		      struct s3_credentials *ret)
{
	const char *why = nullptr;
	int r = s3_document_parse(buf_slice(&reply->body), false, ret, &why);
	return r < 0 ? reterr_set(err, r, "the reply from %s %s", who, why) : 0;
}

/* ---- Containers ---- */

/* Plain HTTP may reach only this machine and the agents of ECS and EKS. */
static bool is_allowed(const struct s3_endpoint *server)
{
	static const char *const agents[] = {"169.254.170.2", "169.254.170.23", "[fd00:ec2::23]"};
	for (size_t i = 0; i < ARRAY_SIZE(agents); i++) {
		const size_t length = strlen(agents[i]);
		if (strncasecmp(server->host, agents[i], length) == 0 &&
		    (server->host[length] == '\0' || server->host[length] == ':'))
			return true;
	}
	return server->tls || server->loopback;
}

static bool is_container_url(const char *url)
{
	char base[S3_URL_SIZE];
	struct s3_endpoint server;
	const char *host = strstr(url, "://");
	if (!host || !s3_is_printable(url) || strchr(url, ' '))
		return false;
	host += 3;
	(void)snprintf(base, sizeof(base), "%.*s", (int)(host + strcspn(host, "/?") - url), url);
	return s3_endpoint_parse(base, "", false, true, nullptr, &server) == 0 &&
	       is_allowed(&server);
}

int s3_container_locate(struct s3_chain *chain, struct reterr *err)
{
	const char *relative = s3_variable("AWS_CONTAINER_CREDENTIALS_RELATIVE_URI");
	const char *url = relative ? relative : s3_variable("AWS_CONTAINER_CREDENTIALS_FULL_URI");
	const char *file = s3_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE");
	if (!url)
		return 0;
	if (relative && relative[0] != '/')
		return reterr_set(err, -EINVAL,
				  "AWS_CONTAINER_CREDENTIALS_RELATIVE_URI must start with a slash");
	const int length = snprintf(chain->url, sizeof(chain->url), "%s%s",
				    relative ? "http://169.254.170.2" : "", url);
	if (length < 0 || length >= S3_URL_SIZE || !is_container_url(chain->url))
		return reterr_set(
			err, -EINVAL,
			"AWS_CONTAINER_CREDENTIALS_%s_URI must give an https URL, or an http "
			"URL of loopback, 169.254.170.2, 169.254.170.23 or [fd00:ec2::23]",
			relative ? "RELATIVE" : "FULL");
	chain->origin = S3_ORIGIN_CONTAINER;
	int r = file ? s3_absolute_path(file, chain->token_file, err) : 0;
	return r < 0 ? r : 1;
}

int s3_container_fetch(const struct s3_fetch *fetch, struct reterr *err, struct s3_credentials *ret)
{
	CLEANUP(s3_secret_buf_done) struct buf file = {};
	CLEANUP(s3_secret_buf_done) struct buf header = {};
	CLEANUP(s3_reply_done) struct s3_reply reply = {};
	const char *token = s3_variable("AWS_CONTAINER_AUTHORIZATION_TOKEN");
	int r = 0;

	if (fetch->chain->token_file[0]) {
		r = s3_fetch_token_file(fetch->chain->token_file, err, &file);
		token = (const char *)file.data;
	}
	if (r == 0 && token)
		r = token_header("Authorization", token, CONTAINER, err, &header);
	if (r == 0)
		r = ask(fetch, "GET", "", (const char *)header.data, err, &reply);
	return r < 0 ? r : take_reply(&reply, CONTAINER, err, ret);
}

/* ---- Instances ---- */

int s3_instance_locate(struct s3_chain *chain, const struct s3_profile *profile, struct reterr *err)
{
	const char *disabled = s3_variable("AWS_EC2_METADATA_DISABLED");
	const char *url = s3_variable("AWS_EC2_METADATA_SERVICE_ENDPOINT");
	const char *mode = s3_variable("AWS_EC2_METADATA_SERVICE_ENDPOINT_MODE");
	struct s3_endpoint server;

	if (disabled && strcasecmp(disabled, "true") == 0)
		return reterr_set(err, -EACCES,
				  "instance_role is set, but so is AWS_EC2_METADATA_DISABLED");
	if (!mode)
		mode = profile->metadata_mode;
	const bool v6 = strcasecmp(mode, "IPv6") == 0;
	if (mode[0] && !v6 && strcasecmp(mode, "IPv4") != 0)
		return reterr_set(err, -EINVAL,
				  "the endpoint mode of " INSTANCE " must be IPv4 or IPv6");
	if (!url)
		url = profile->metadata_endpoint;
	if (!url[0])
		url = v6 ? "http://[fd00:ec2::254]" : "http://169.254.169.254";
	int r = s3_endpoint_parse(url, "", false, true, err, &server);
	if (r < 0)
		return r;
	(void)snprintf(chain->url, sizeof(chain->url), "%s://%s", server.tls ? "https" : "http",
		       server.host);
	chain->origin = S3_ORIGIN_INSTANCE;
	return 0;
}

int s3_instance_fetch(const struct s3_fetch *fetch, struct reterr *err, struct s3_credentials *ret)
{
	CLEANUP(s3_secret_buf_done) struct buf header = {};
	CLEANUP(s3_reply_done) struct s3_reply reply = {};
	char path[sizeof(ROLES_PATH) + ROLE_NAME_MAX];

	int r = ask(fetch, "PUT", "/latest/api/token", "X-aws-ec2-metadata-token-ttl-seconds: 300",
		    err, &reply);
	if (r == 0)
		r = token_header("X-aws-ec2-metadata-token", (const char *)reply.body.data,
				 INSTANCE, err, &header);
	if (r == 0)
		r = ask(fetch, "GET", ROLES_PATH, (const char *)header.data, err, &reply);
	if (r < 0)
		return r;
	const char *role = (const char *)reply.body.data;
	const size_t length = strspn(role, ROLE_CHARACTERS);
	if (length == 0 || length > ROLE_NAME_MAX || !strchr("\r\n", role[length]))
		return reterr_set(err, -EACCES,
				  INSTANCE " names no role: attach an IAM role to the instance");
	(void)snprintf(path, sizeof(path), ROLES_PATH "%.*s", (int)length, role);
	r = ask(fetch, "GET", path, (const char *)header.data, err, &reply);
	return r < 0 ? r : take_reply(&reply, INSTANCE, err, ret);
}
