/* Requests are rare, so each has its own connection, and reads the rotating token and CA again. */
#include "csi/kube/client.h"

#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include <curl/curl.h>

#include "base/io.h"

constexpr int TIMEOUT_S = 10;
constexpr int TEXT_MAX = 16 << 10; /* of a token or a URL */
constexpr int REPLY_MAX = 16 << 20;
constexpr int PAGE_ITEMS = 100;
constexpr int PAGES_MAX = 2000;

constexpr char CONTENT[] = "Content-Type: application/json";
constexpr char CONTENT_PATCH[] = "Content-Type: application/merge-patch+json";
#define ACCEPT "Accept: application/json"
#define ACCEPT_METADATA ACCEPT ";as=PartialObjectMetadataList;g=meta.k8s.io;v=v1"

struct kube {
	char server[320];
	char token_path[PATH_MAX], ca_path[PATH_MAX];
};

int kube_open(const char *account, struct kube **ret, struct reterr *err)
{
	const char *host = getenv("KUBERNETES_SERVICE_HOST");
	const char *port = getenv("KUBERNETES_SERVICE_PORT");

	*ret = nullptr;
	if (!host || !*host)
		return 0;
	struct kube *kube = calloc(1, sizeof(*kube));
	if (!kube || curl_global_init(CURL_GLOBAL_DEFAULT) != CURLE_OK) {
		free(kube);
		return reterr_set(err, -ENOMEM, "cannot initialize libcurl");
	}
	(void)snprintf(kube->server, sizeof(kube->server),
		       strchr(host, ':') ? "https://[%s]:%s" : "https://%s:%s", host,
		       port ? port : "443");
	(void)snprintf(kube->token_path, PATH_MAX, "%s/token", account);
	(void)snprintf(kube->ca_path, PATH_MAX, "%s/ca.crt", account);
	*ret = kube;
	return 0;
}

void kube_close(struct kube *kube)
{
	if (kube)
		curl_global_cleanup();
	free(kube);
}

struct exchange {
	CURL *curl;
	struct curl_slist *headers;
	struct buf url, token, reply;
	char error[CURL_ERROR_SIZE];
};

static void exchange_done(struct exchange *x)
{
	curl_easy_cleanup(x->curl);
	curl_slist_free_all(x->headers);
	buf_done(&x->url);
	buf_done(&x->token);
	buf_done(&x->reply);
}

static int read_token(const struct kube *kube, struct buf *token)
{
	int r = io_read_file(AT_FDCWD, kube->token_path, token);
	if (r == 0)
		r = buf_append(token, "", 1);
	if (r == 0)
		token->data[strcspn((const char *)token->data, "\r\n")] = '\0';
	return r;
}

static int add_parameter(struct exchange *x, const char *name, const char *value)
{
	if (!value || !*value)
		return 0;
	char *escaped = curl_easy_escape(x->curl, value, 0);
	const int r = escaped ? buf_printf(&x->url, "&%s=%s", name, escaped) : -ENOMEM;
	curl_free(escaped);
	return r;
}

/* PAGE is nullptr for a single object, and "" for the first page of a list. */
static int build_url(struct exchange *x, const struct kube *kube,
		     const struct kube_request *request, const char *page)
{
	int r = buf_printf(&x->url, "%s/%s/%s", kube->server,
			   request->api ? request->api : "api/v1", request->path);
	if (r == 0 && page)
		r = buf_printf(&x->url, "?limit=%d", PAGE_ITEMS);
	if (r == 0)
		r = add_parameter(x, "fieldSelector", request->selector);
	if (r == 0)
		r = add_parameter(x, "continue", page);
	return r < 0 ? r : buf_append(&x->url, "", 1);
}

static size_t receive(char *data, size_t size, size_t count, void *reply)
{
	return buf_append(reply, data, size * count) == 0 ? size * count : 0;
}

static bool configure(struct exchange *x, const struct kube *kube,
		      const struct kube_request *request)
{
	const bool patches = request->method && strcmp(request->method, "PATCH") == 0;
	CURL *curl = x->curl;

	x->headers = curl_slist_append(nullptr, request->metadata_only ? ACCEPT_METADATA : ACCEPT);
	if (!x->headers || !curl_slist_append(x->headers, patches ? CONTENT_PATCH : CONTENT))
		return false;
	if (request->body.size > 0 &&
	    (curl_easy_setopt(curl, CURLOPT_POSTFIELDSIZE, (long)request->body.size) ||
	     curl_easy_setopt(curl, CURLOPT_POSTFIELDS, request->body.data)))
		return false;
	/* Trusts only the cluster's CA. A TLS library without CA directories refuses the option. */
	(void)curl_easy_setopt(curl, CURLOPT_CAPATH, (char *)nullptr);
	return !(curl_easy_setopt(curl, CURLOPT_CAINFO, kube->ca_path) ||
		 curl_easy_setopt(curl, CURLOPT_URL, x->url.data) ||
		 curl_easy_setopt(curl, CURLOPT_CUSTOMREQUEST, request->method) ||
		 curl_easy_setopt(curl, CURLOPT_HTTPHEADER, x->headers) ||
		 curl_easy_setopt(curl, CURLOPT_HTTPAUTH, CURLAUTH_BEARER) ||
		 curl_easy_setopt(curl, CURLOPT_XOAUTH2_BEARER, x->token.data) ||
		 curl_easy_setopt(curl, CURLOPT_USERAGENT, "protofs-csi") ||
		 curl_easy_setopt(curl, CURLOPT_PROXY, "") ||
		 curl_easy_setopt(curl, CURLOPT_NOSIGNAL, 1L) ||
		 curl_easy_setopt(curl, CURLOPT_TIMEOUT, (long)TIMEOUT_S) ||
		 curl_easy_setopt(curl, CURLOPT_ERRORBUFFER, x->error) ||
		 curl_easy_setopt(curl, CURLOPT_WRITEFUNCTION, receive) ||
		 curl_easy_setopt(curl, CURLOPT_WRITEDATA, &x->reply));
}

/* A 404 of a load balancer, or for an unknown path, says nothing about the object. */
static int code_of(yajl_val status)
{
	if (json_has_text(status, "reason", "NotFound") &&
	    *json_get_text(json_get(status, "details"), "name"))
		return -ENOENT;
	if (json_has_text(status, "reason", "AlreadyExists"))
		return -EEXIST;
	return json_has_text(status, "reason", "Conflict") ? -ESTALE : -EIO;
}

/* The caller frees *REPLY, also after a failure. */
static int perform(const struct kube *kube, const struct kube_request *request, const char *page,
		   yajl_val *reply, struct reterr *err)
{
	CLEANUP(exchange_done) struct exchange x = {.curl = curl_easy_init()};
	long status = 0;

	x.url.max = x.token.max = TEXT_MAX;
	x.reply.max = REPLY_MAX;
	const int r = read_token(kube, &x.token);
	if (r < 0)
		return reterr_set(err, -EIO, "cannot read the Kubernetes API's token '%.300s': %s",
				  kube->token_path, strerror(-r));
	if (!x.curl || build_url(&x, kube, request, page) < 0 || !configure(&x, kube, request))
		return reterr_set(err, -ENOMEM, "cannot build a request to the Kubernetes API");
	const CURLcode code = curl_easy_perform(x.curl);
	if (code != CURLE_OK)
		return reterr_set(err, -EIO, "cannot reach the Kubernetes API: %s",
				  *x.error ? x.error : curl_easy_strerror(code));
	(void)curl_easy_getinfo(x.curl, CURLINFO_RESPONSE_CODE, &status);
	if (json_parse(&x.reply, reply) == 0 && status / 100 == 2)
		return 0;
	return reterr_set(err, code_of(*reply), "the Kubernetes API answers %ld for %.120s: %.300s",
			  status, request->path,
			  *reply ? json_get_text(*reply, "message") : "the reply is not JSON");
}

int kube_call(const struct kube *kube, const struct kube_request *request, yajl_val *ret,
	      struct reterr *err)
{
	yajl_val reply = nullptr;

	const int r = perform(kube, request, nullptr, &reply, err);
	if (r == 0 && ret)
		*ret = reply;
	else
		json_free(&reply);
	return r;
}

static const char *next_page(yajl_val list)
{
	return json_get_text(json_get(list, "metadata"), "continue");
}

int kube_search(const struct kube *kube, const struct kube_request *request, kube_match_fn *match,
		void *arg, struct reterr *err)
{
	CLEANUP(json_free) yajl_val list = nullptr;

	for (unsigned pages = 0; pages < PAGES_MAX; pages++) {
		CLEANUP(json_free) yajl_val previous = list;

		list = nullptr;
		if (perform(kube, request, next_page(previous), &list, err) < 0)
			return -EIO;
		yajl_val items = json_get(list, "items");
		if (!YAJL_IS_ARRAY(items) && !YAJL_IS_NULL(items))
			break;
		for (size_t i = 0; json_at(items, i); i++)
			if (match(arg, json_at(items, i)))
				return 1;
		if (!*next_page(list))
			return 0;
	}
	return reterr_set(err, -EIO, "the Kubernetes API returns no complete list of %.120s",
			  request->path);
}
