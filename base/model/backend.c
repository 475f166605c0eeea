/* Looks up backends and their properties. */
#include "base/model/backend.h"

#include <string.h>
#include <strings.h>

#include "base/compare.h"

const struct backend *backend_of_url(const char *url)
{
	const struct backend *row;

	for (size_t i = 0; url && (row = backend_at(i)) != nullptr; i++) {
		/* A local path may omit the empty host, as in file:/directory. */
		const size_t length = row->opener == BACKEND_DIRECTORY ? strcspn(row->prefix, "/")
								       : strlen(row->prefix);
		if (strncasecmp(url, row->prefix, length) == 0)
			return row;
	}
	return nullptr;
}

const struct backend *backend_of_place(const char *place)
{
	const struct backend *row;

	for (size_t i = 0; place && (row = backend_at(i)) != nullptr; i++)
		if (strcmp(place, row->place) == 0)
			return row;
	return nullptr;
}

const struct backend *backend_of_service(enum cloud_service service)
{
	const struct backend *row;

	for (size_t i = 0; (row = backend_at(i)) != nullptr; i++)
		if (row->opener == BACKEND_S3_CLIENT && row->service == service)
			return row;
	return nullptr;
}

const char *backend_url_rest(const char *url)
{
	const struct backend *row = backend_of_url(url);

	return row ? text_after(url, row->prefix) : nullptr;
}

const char *backend_url_directory(const char *url)
{
	return backend_is_directory(url) ? backend_url_rest(url) : nullptr;
}

bool backend_uses_network(const char *url)
{
	const struct backend *row = backend_of_url(url);

	return row && row->uses_network;
}

bool backend_uses_s3_client(const char *url)
{
	const struct backend *row = backend_of_url(url);

	return row && row->opener == BACKEND_S3_CLIENT;
}

bool backend_is_directory(const char *url)
{
	const struct backend *row = backend_of_url(url);

	return row && row->opener == BACKEND_DIRECTORY;
}

bool backend_is_volatile(const char *url)
{
	const struct backend *row = backend_of_url(url);

	return row && row->is_volatile;
}
