/* The table of schemes. packaging/protofs-generator and the Helm chart's schema repeat the names. */
#include "base/text/bucket_url.h"

#include <string.h>
#include <strings.h>

#include "base/attr.h"

#define SEPARATOR "://"

static const struct bucket_scheme schemes[] = {
	[CLOUD_S3] = {"s3", "s3://bucket", CLOUD_S3, false},
	[CLOUD_GOOGLE] = {"gs", "gs://bucket", CLOUD_GOOGLE, false},
	[CLOUD_AZURE] = {"az", "az://account/container", CLOUD_AZURE, true},
};

const struct bucket_scheme *bucket_url_scheme(const char *url)
{
	for (size_t i = 0; url && i < ARRAY_SIZE(schemes); i++) {
		const size_t length = strlen(schemes[i].name);
		if (strncasecmp(url, schemes[i].name, length) == 0 &&
		    strncmp(url + length, SEPARATOR, strlen(SEPARATOR)) == 0)
			return &schemes[i];
	}
	return NULL;
}

const char *bucket_url_rest(const char *url)
{
	const struct bucket_scheme *scheme = bucket_url_scheme(url);

	if (!scheme || strncmp(url, scheme->name, strlen(scheme->name)) != 0)
		return NULL;
	return url + strlen(scheme->name) + strlen(SEPARATOR);
}

const struct bucket_scheme *bucket_scheme_of(enum cloud_service service)
{
	return &schemes[service];
}

bool bucket_scheme_exists(const char *name)
{
	for (size_t i = 0; name && i < ARRAY_SIZE(schemes); i++)
		if (strcmp(name, schemes[i].name) == 0)
			return true;
	return false;
}
