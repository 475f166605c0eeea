/* Checks the URLs of volumes, and locks them. */
#include "csi/volume/volume.h"

#include <ctype.h>
#include <limits.h>
#include <stdio.h>

#include "base/compare.h"
#include "base/lock.h"
#include "base/model/backend.h"
#include "process/mountinfo.h"

static struct mutex lock = MUTEX_INITIALIZER("csi.locked_volumes");
static struct volume *locked; /* under LOCK */

bool volume_path_is_plain(const char *path)
{
	for (const char *at = path; *at; at++)
		if (iscntrl((unsigned char)*at))
			return false;
	for (;; path++) {
		const size_t length = strcspn(path, "/");
		if (length <= 2 && strspn(path, ".") == length)
			return false;
		path += length;
		if (!*path)
			return true;
	}
}

static bool is_below(const char *path, const char *root)
{
	return mountinfo_is_below(path, root) && strcmp(path, root) != 0;
}

/* Why URL is refused, or nullptr. The reason does not quote it, since it may hold a password. */
static const char *url_fault(const struct csi_config *config, const char *url)
{
	const char *bucket = backend_uses_network(url) ? backend_url_rest(url) : nullptr;
	const char *path = backend_url_directory(url);

	if (!bucket && (!path || *path != '/'))
		return "must be " BUCKET_URL_FORMS " or file:///DIR";
	if (!volume_path_is_plain(bucket ? bucket : path + 1))
		return "must have no control character, and no empty, . or .. component";
	/* Buckets' URLs cannot have these. In a directory's name, protofs would decode %2e%2e to "..". */
	if (strpbrk(url, "%;?#") || url[strlen(url) - 1] == ' ')
		return "must not contain '%', ';', '?' or '#', or end with a space";
	if (bucket && strcspn(bucket, "@:") < strcspn(bucket, "/"))
		return "must name only a bucket; put credentials and the endpoint into the Secret";
	if (!bucket && (!config->file_root || !is_below(path, config->file_root)))
		return "may name a directory only below the driver's --file-root";
	return nullptr;
}

/* The volume URL + SUFFIX, without the final slashes of URL. */
static int make(struct grpc_call *call, const struct csi_config *config, const char *url,
		const char *suffix, struct volume *ret)
{
	struct volume volume = {};
	size_t length = strlen(url);

	while (length > 0 && url[length - 1] == '/')
		length--;
	if (length + strlen(suffix) >= sizeof(volume.url))
		return grpc_fail(call, GRPC_INVALID_ARGUMENT,
				 "a volume's URL must be shorter than %d bytes", VOLUME_URL_SIZE);
	memcpy(volume.url, url, length);
	strcpy(volume.url + length, suffix);
	const char *fault = url_fault(config, volume.url);
	if (fault)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "a volume's URL %s", fault);

	const struct hash hash = hash_of(volume.url, strlen(volume.url));
	(void)hash_format(&hash, volume.key);
	*ret = volume;
	return 0;
}

int volume_from_id(struct grpc_call *call, const struct csi_config *config, const char *id,
		   struct volume *ret)
{
	if (!*id)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "the volume's ID is missing");
	if (!strstr(id, "://"))
		return grpc_fail(
			call, GRPC_NOT_FOUND,
			"no such volume: a volumeHandle is a URL, such as s3://BUCKET/PREFIX");
	return make(call, config, id, "", ret);
}

int volume_from_name(struct grpc_call *call, const struct csi_config *config, const char *url,
		     const char *name, struct volume *ret)
{
	char suffix[NAME_MAX + sizeof("/_XX")] = "/";
	size_t length = 1;

	if (!*name)
		return grpc_fail(call, GRPC_INVALID_ARGUMENT, "the volume's name is missing");
	/* Other bytes become _XX, since a URL cannot have %. */
	for (; *name; name++) {
		if (isalnum((unsigned char)*name) || *name == '-')
			suffix[length++] = *name;
		else
			length += (size_t)sprintf(suffix + length, "_%02x", (unsigned char)*name);
		if (length > 1 + NAME_MAX)
			return grpc_fail(call, GRPC_INVALID_ARGUMENT,
					 "the volume's name is too long");
	}
	return make(call, config, url, suffix, ret);
}

bool volume_trylock(struct volume *volume)
{
	mutex_lock(&lock);
	const struct volume *holder = locked;
	while (holder && strcmp(holder->key, volume->key) != 0)
		holder = holder->next;
	if (!holder) {
		volume->next = locked;
		locked = volume;
	}
	mutex_unlock(&lock);
	return !holder;
}

int volume_lock(struct grpc_call *call, struct volume *volume)
{
	if (volume_trylock(volume))
		return 0;
	return grpc_fail(call, GRPC_ABORTED, "another operation on %s is in progress", volume->url);
}

int volume_lock_name(struct grpc_call *call, const char *name, struct volume *ret)
{
	const struct hash hash = hash_of(name, strlen(name));

	(void)snprintf(ret->url, sizeof(ret->url), "%s", name);
	(void)hash_format(&hash, ret->key);
	return volume_lock(call, ret);
}

void volume_unlock(struct volume *volume)
{
	mutex_lock(&lock);
	for (struct volume **link = &locked; *link; link = &(*link)->next) {
		if (*link == volume) {
			*link = volume->next;
			break;
		}
	}
	mutex_unlock(&lock);
}
