/* The table of backends. packaging/protofs-generator and the Helm chart's schema repeat the schemes. */
#include "base/model/backend.h"

#include "base/attr.h"

static const struct backend rows[] = {
	{
		.prefix = "s3://",
		.place = "s3",
		.form = "s3://bucket",
		.opener = BACKEND_S3_CLIENT,
		.concurrency = 16,
		.uses_network = true,
		.service = CLOUD_S3,
		.has_amazon_options = true,
	},
	{
		.prefix = "gs://",
		.place = "gs",
		.form = "gs://bucket",
		.opener = BACKEND_S3_CLIENT,
		.concurrency = 16,
		.uses_network = true,
		.service = CLOUD_GOOGLE,
	},
	{
		.prefix = "az://",
		.place = "az",
		.form = "az://account/container",
		.opener = BACKEND_S3_CLIENT,
		.concurrency = 16,
		.uses_network = true,
		.service = CLOUD_AZURE,
		.has_account = true,
		.needs_pod_label = true,
	},
	{
		.prefix = "file://",
		.place = "directory",
		.form = "file:///directory",
		.opener = BACKEND_DIRECTORY,
		.concurrency = 1,
	},
	{
		.prefix = "mem:",
		.place = "memory",
		.form = "mem:",
		.opener = BACKEND_MEMORY,
		.concurrency = 1,
		.is_volatile = true,
	},
};

const struct backend *backend_at(size_t index)
{
	return index < ARRAY_SIZE(rows) ? &rows[index] : nullptr;
}
