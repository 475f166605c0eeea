/*
 * Backends: the kinds of storage that a bucket's URL can name. Each is a row of backend_table.c.
 *
 * Callers ask for a property of a URL, and never compare its scheme, so that a new row reaches them all.
 * The CSI driver reads the table without linking any client, so a row names its opener by a constant.
 */
#ifndef PROTOFS_BASE_MODEL_BACKEND_H
#define PROTOFS_BASE_MODEL_BACKEND_H

#include <stddef.h>

/* The backends that use the network, for help texts and messages. */
#define BUCKET_URL_FORMS "s3://BUCKET/PREFIX, gs://BUCKET/PREFIX, az://ACCOUNT/CONTAINER/PREFIX"

/* Selects a function in cloud/cloud_open.c. */
enum backend_opener {
	BACKEND_S3_CLIENT, /* takes an endpoint, a proxy and credentials */
	BACKEND_DIRECTORY, /* the rest of the URL is a local path */
	BACKEND_MEMORY,
};

enum cloud_service { CLOUD_S3, CLOUD_GOOGLE, CLOUD_AZURE };

struct backend {
	const char *prefix; /* of a normalized URL: the scheme and its separator */
	const char *place;  /* as its block store reports in struct block_store_status */
	const char *form;   /* the shortest URL, for messages */
	enum backend_opener opener;
	unsigned concurrency; /* independent requests that are worth sending at once */
	bool uses_network;
	bool is_volatile; /* the objects end with the process */

	/* With BACKEND_S3_CLIENT: */
	enum cloud_service service;
	bool has_account;        /* before the bucket's name */
	bool has_amazon_options; /* region, profile, server-side encryption and the like */
	bool needs_pod_label;    /* Kubernetes gives a workload identity only to a labeled pod */
};

/* The rows; nullptr after the last. */
const struct backend *backend_at(size_t index);

/* These return nullptr if no row matches, or if the argument is nullptr. URL may be as it was typed. */
const struct backend *backend_of_url(const char *url);
const struct backend *backend_of_place(const char *place);
const struct backend *backend_of_service(enum cloud_service service);

/* What follows the prefix, or nullptr unless URL is normalized. */
const char *backend_url_rest(const char *url);
/* The same, if that is a local path. */
const char *backend_url_directory(const char *url);

/* All are false if URL has no backend, or is nullptr. */
bool backend_uses_network(const char *url);
bool backend_uses_s3_client(const char *url);
bool backend_is_directory(const char *url);
bool backend_is_volatile(const char *url);

#endif
